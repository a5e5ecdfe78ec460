/** The network that this page was made for: whose signatures count, and where copies of its log are. */

export interface Copy {
  name: string;
  address: string;
}

interface Network {
  origin: string;
  /** The genesis-hash, in hexadecimal. */
  genesis: string;
  policy: string;
  copies: Copy[];
}

export const NETWORK: Network = JSON.parse(document.getElementById("network")?.textContent ?? "");

/** The copy that lies beside this page. */
export const HERE = new URL(".", location.href).href;
