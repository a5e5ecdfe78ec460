/** What the verifier returns or refuses, as JSON can hold it. */

import { toHex } from "../../../node/glasslog_explorer/verifier/bytes.ts";
import { asRefusal } from "../../../node/glasslog_explorer/verifier/refusal.ts";

/** Bytes become hexadecimal, and integers of 2^53 and more their digits. */
export function plain(value: unknown): unknown {
  if (value instanceof Uint8Array) return toHex(value);
  if (typeof value === "bigint") return String(value);
  if (Array.isArray(value) || value instanceof Map) return [...value].map(plain);
  if (typeof value !== "object" || value === null) return value ?? null;
  return Object.fromEntries(Object.entries(value).map(([name, field]) => [name, plain(field)]));
}

/** Any error but a refusal ends the driver, and so fails the test. */
export async function settle(work: () => unknown): Promise<unknown> {
  try {
    return await work();
  } catch (error) {
    const { reason, state, message, file, notes, code } = asRefusal(error);
    return { refused: reason, state, fact: message, file, notes, ...(code && { code }) };
  }
}
