/** What the browser keeps between visits. A browser may keep nothing; then the page says that it saw nothing before. */

export function recall(name: string): string | null {
  try {
    return localStorage.getItem(`glasslog/${name}`);
  } catch {
    return null;
  }
}

/** Return whether the browser took it. */
export function remember(name: string, value: string): boolean {
  try {
    localStorage.setItem(`glasslog/${name}`, value);
    return true;
  } catch {
    return false;
  }
}
