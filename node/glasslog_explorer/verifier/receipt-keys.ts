/** Parse receipt keys and the file that maps them to validators (R4; E10). */

import { p256 } from "@noble/curves/nist.js";
import { concat, equal, fromBase64, sha256, toHex } from "./bytes.ts";
import { decodeItem, encode, type Item, type Key } from "./cbor.ts";
import { isName } from "./fields.ts";
import { Refusal } from "./refusal.ts";
import { verifyEd25519 } from "./signatures.ts";

const KEYS_BYTES_MAX = 1 << 20;
const [ES256, EDDSA] = [-7, -8];
const [KTY, KID, ALG, CRV, X, Y] = [1, 2, 3, -1, -2, -3];

export interface ReceiptKey {
  owner: string;
  algorithm: number;
  holds(message: Uint8Array, signature: Uint8Array): boolean;
}

/** Return the keys of a keys file, by their thumbprints (RFC 9679) in hexadecimal. */
export function readReceiptKeys(text: string): Map<string, ReceiptKey> {
  if (text.length > KEYS_BYTES_MAX) refuse("it is too long");
  const keys = new Map<string, ReceiptKey>();
  for (const line of text.split("\n")) {
    const [owner, written = "", ...more] = line.match(/[^ \t\r\v\f]+/g) ?? [];
    if (owner === undefined || line.startsWith("#")) continue;
    const encoded = fromBase64(written);
    if (!isName(owner) || encoded === null || more.length) refuse("a line is not a validator's name and a key");
    const [kid, key] = readCoseKey(decodeItem(encoded));
    if ((keys.get(kid)?.owner ?? owner) !== owner) refuse(`${owner} has the key of another validator`);
    keys.set(kid, { ...key, owner });
  }
  return keys.size ? keys : refuse("it has no key");
}

function readCoseKey(item: Item): [kid: string, key: Omit<ReceiptKey, "owner">] {
  if (!(item instanceof Map)) refuse("a key is not a map");
  const coordinate = (label: number) => {
    const candidate = item.get(label);
    return candidate instanceof Uint8Array && candidate.length === 32
      ? candidate
      : refuse("a key is neither of P-256 nor of Ed25519");
  };
  const [x, y] = [coordinate(X), item.has(Y) ? coordinate(Y) : null];
  const own = new Map<Key, Item>()
    .set(KTY, y ? 2 : 1)
    .set(CRV, y ? 1 : 6)
    .set(X, x);
  if (y) own.set(Y, y);
  const [kid, algorithm] = [sha256(encode(own)), y ? ES256 : EDDSA];
  if (item.has(KID)) own.set(KID, kid);
  if (item.has(ALG)) own.set(ALG, algorithm);
  if (!equal(encode(own), encode(item))) refuse("a key's curve, ID or algorithm does not match the key");
  if (!y) return [toHex(kid), { algorithm, holds: (message, signature) => verifyEd25519(x, message, signature) }];
  const point = concat(Uint8Array.of(4), x, y);
  if (!p256.utils.isValidPublicKey(point, false)) refuse("a key is not on its curve");
  // COSE accepts both high-S and low-S ECDSA signatures.
  const holds: ReceiptKey["holds"] = (message, signature) => p256.verify(signature, message, point, { lowS: false });
  return [toHex(kid), { algorithm, holds }];
}

function refuse(fault: string): never {
  throw new Refusal("unreadable", `not a file of receipt keys: ${fault}`);
}
