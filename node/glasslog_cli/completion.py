"""Shell completion. The scripts call ``glasslog __complete WORDS``, which imports a command only for its options."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Annotated, Literal

import typer
from typer.core import TyperOption

from glasslog_cli.command_dispatch import load_command
from glasslog_cli.command_table import build_tree
from glasslog_cli.help_format import list_choices, list_spellings, read_value_types
from glasslog_cli.output import print_document

# Each script completes file names when there is no candidate.
_SCRIPTS = {
    "bash": r"""_glasslog() {
    local word rest
    COMPREPLY=()
    while read -r word rest; do
        COMPREPLY+=("$word")
    done < <("$1" __complete "${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null)
}
complete -o default -F _glasslog glasslog
""",
    "zsh": r"""#compdef glasslog
_glasslog() {
    local -a found
    found=(${(f)"$("${words[1]}" __complete "${(@)words[2,CURRENT]}" 2>/dev/null)"})
    found=("${(@)found/$'\t'/:}")
    if [[ -n "${found[1]}" ]]; then _describe glasslog found; else _files; fi
}
if [[ "${funcstack[1]}" == _glasslog ]]; then _glasslog "$@"; else compdef _glasslog glasslog; fi
""",
    "fish": r"""function __glasslog_complete
    set -l words (commandline -opc)
    set -l current (commandline -ct)
    set -e words[1]
    set -l found (glasslog __complete $words "$current" 2>/dev/null)
    if set -q found[1]; printf '%s\n' $found; else; __fish_complete_path "$current"; end
end
complete -c glasslog -f -a '(__glasslog_complete)'
""",
}


def command(shell: Annotated[Literal["bash", "zsh", "fish"], typer.Argument(help="Your shell.")]) -> None:
    """Print a script that completes glasslog's commands and options.

    Load it in your shell's start-up file: `source <(glasslog completion bash)` in ~/.bashrc, the same with zsh after
    compinit in ~/.zshrc, or `glasslog completion fish | source` in config.fish.
    """
    print_document(_SCRIPTS[shell])


def list_candidates(words: Sequence[str]) -> dict[str, str]:
    """Return the completions of the last word, each with its description."""
    *typed, current = words or [""]
    root = build_tree()
    entry, rest = root.descend(typed)
    found: dict[str, str] = {}
    if entry.name == "help":
        topics = {} if rest else entry.children
        found = {word: child.summary for word, child in {**root.descend(rest)[0].list_children(), **topics}.items()}
    elif not entry.target and not rest:
        found = {word: child.summary for word, child in entry.list_children().items()}
        found |= {"--help": "Show help."} if current.startswith("-") else {}
    elif entry.target and "--" not in rest:
        loaded = load_command(entry)
        parameters = [parameter for parameter in loaded.params if not parameter.hidden]
        options = [parameter for parameter in parameters if isinstance(parameter, TyperOption)]
        pending = [option for option in options if rest and rest[-1] in option.opts and not option.is_flag]
        if pending or not current.startswith("-"):
            first_argument = [parameter for parameter in parameters if parameter not in options and not rest][:1]
            types = read_value_types(loaded)
            for parameter in pending or first_argument:
                found |= dict.fromkeys(list_choices(types[parameter.name]), "")
        else:
            for option in options:
                found |= dict.fromkeys([list_spellings(option)[-1], *option.secondary_opts[:1]], option.help or "")
            found["--help"] = "Show help."
    return {word: " ".join(about.split()) for word, about in found.items() if word.startswith(current)}
