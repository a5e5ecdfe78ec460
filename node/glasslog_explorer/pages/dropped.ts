/** Read what was dragged onto the page: files, and folders with everything in them. */

import { FILES_MAX, isMetadata, UNREADABLE } from "../files/folder.ts";

/** Leaves room for the download metadata beside each file, which does not count towards the limit. */
const COLLECTED_MAX = 8 * FILES_MAX;
/** `glasslog verify` refuses an empty folder with such a name, because a loader may mistake it for a file. */
const LIKE_A_FILE = /\.(?:json|jinja|model|txt|safetensors|bin|py)|_file/;

/**
 * Return the dragged files. As with a chosen folder, a file in a folder has its path in `webkitRelativePath`.
 *
 * Call this during the drop event, because the browser empties `transfer` afterwards. It never rejects: what cannot
 * be opened or listed becomes an empty file of the type `UNREADABLE`.
 */
export async function collectDropped(transfer: DataTransfer): Promise<File[]> {
  const items = [...transfer.items].filter(({ kind }) => kind === "file");
  const dragged = items.map((item) => ({ entry: item.webkitGetAsEntry(), file: item.getAsFile() }));
  const files: File[] = [];
  for (const { entry, file } of dragged) {
    const before = files.length;
    if (entry?.isDirectory) await collect(entry, files);
    else if (file) files.push(file);
    // Chromium hides symbolic links, so a snapshot in the Hugging Face cache looks empty.
    if (entry && files.length === before) files.push(new File([], entry.name, { type: UNREADABLE }));
  }
  return files;
}

async function collect(entry: FileSystemEntry, files: File[]): Promise<void> {
  const path = entry.fullPath.slice(1);
  const add = (file: File) => void files.push(Object.defineProperty(file, "webkitRelativePath", { value: path }));
  const addUnreadable = () => add(new File([], entry.name, { type: UNREADABLE }));
  try {
    if (entry.isFile) return add(await new Promise((take, fail) => (entry as FileSystemFileEntry).file(take, fail)));
    if (path.includes("/") && isMetadata(`${path.slice(path.indexOf("/") + 1)}/`)) return;
    const before = files.length;
    const reader = (entry as FileSystemDirectoryEntry).createReader();
    const next = () => new Promise<FileSystemEntry[]>((take, fail) => reader.readEntries(take, fail));
    for (let batch = await next(); batch.length; batch = await next()) {
      for (const child of batch) {
        if (files.length > COLLECTED_MAX) throw new RangeError();
        await collect(child, files);
      }
    }
    const isAtTop = path.split("/").length === 2;
    if (files.length === before && isAtTop && LIKE_A_FILE.test(entry.name)) addUnreadable();
  } catch {
    addUnreadable();
  }
}
