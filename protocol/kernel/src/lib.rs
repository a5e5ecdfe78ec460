//! The native extension that makes glasslog digest datasets and weights, and validate and index entries, faster.
//!
//! Python is the reference, and the results are identical. Doubtful or invalid input is handed back to it, so errors
//! are worded in one place. Nothing here reads or writes a file.
//!
//! A new function is a `boundary::Function`, a line in `find`, and a typed wrapper in `glasslog_kernel/`.

pub mod arrow;
pub mod blake2b;
pub mod blake3;
pub mod boundary;
pub mod canonical;
pub mod contents;
pub mod entries;
pub mod files;
pub mod folding;
pub mod json;
pub mod lines;
pub mod normal;
pub mod records;
pub mod rows;
pub mod scan;
pub mod sha256;
pub mod sorting;
pub mod tables;
pub mod times;
pub mod unicode;
pub mod utf8;
pub mod values;
pub mod words;

/// Returns the function that Python calls by this name.
fn find(name: &str) -> Option<boundary::Function> {
    Some(match name {
        "hash_subtrees" => blake3::hash_subtrees,
        "merge_subtrees" => blake3::merge_subtrees,
        "blind" => records::blind,
        "key_sequences" => records::key_sequences,
        "list_bucket_keys" => records::list_bucket_keys,
        "describe_files" => files::describe_files,
        "fold_entries" => folding::fold_entries,
        "hash_tiles" => folding::hash_tiles,
        "merge_entries" => sorting::merge_entries,
        "sort_keys" => sorting::sort_keys,
        "count_lines" => lines::count_lines,
        "hash_messages" => sha256::hash_messages,
        "key_contents" => contents::key_contents,
        "key_json_lines" => lines::key_json_lines,
        "key_text_lines" => lines::key_text_lines,
        "name_instructions" => sha256::name_instructions,
        "normalise_texts" => normal::normalise_texts,
        "find_run" => tables::find_run,
        "key_table" => tables::key_table,
        "key_batches" => arrow::key_batches,
        "find_sequences" => words::find_sequences,
        "list_unfolded" => words::list_unfolded,
        "screen_entries" => entries::validation::screen_entries,
        "list_lookup_rows" => entries::lookup_rows::list_lookup_rows,
        "index_bundle" => entries::search_terms::index_bundle,
        "post_terms" => entries::shards::post_terms,
        "make_rows" => entries::shards::make_rows,
        "post_names" => entries::name_lists::post_names,
        "make_name_list" => entries::name_lists::make_name_list,
        _ => return None,
    })
}
