/** The settings of the network that this page was built for: its trust policy and the copies of its log. */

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

/** The copy that is served next to this page. */
export const HERE = new URL(".", location.href).href;
