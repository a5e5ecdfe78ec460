/** Store state in the browser between visits. If storage is unavailable, the page reports a first visit. */

export function loadStored(name: string): string | null {
  try {
    return localStorage.getItem(`glasslog/${name}`);
  } catch {
    return null;
  }
}

/** Store a value, and return whether the browser accepted it. */
export function store(name: string, value: string): boolean {
  try {
    localStorage.setItem(`glasslog/${name}`, value);
    return true;
  } catch {
    return false;
  }
}
