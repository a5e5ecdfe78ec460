/** Verify signatures by exactly the rules that validators use (specs/protocol/log.md, L16). */

import { ed25519 } from "@noble/curves/ed25519.js";
import { bytesToNumberLE } from "@noble/curves/utils.js";
import { sha512 } from "@noble/hashes/sha2.js";
import { ml_dsa44 } from "@noble/post-quantum/ml-dsa.js";
import { concat, equal } from "./bytes.ts";

/** libsodium's rule: S < L, A canonical, neither A nor R of small order, and R = [S]B - [k]A to the byte. */
export function verifyEd25519(key: Uint8Array, message: Uint8Array, signature: Uint8Array): boolean {
  if (key.length !== 32 || signature.length !== 64) return false;
  const { Point } = ed25519;
  const [r, s] = [signature.subarray(0, 32), bytesToNumberLE(signature.subarray(32))];
  try {
    const a = Point.fromBytes(key, false);
    if (s >= Point.Fn.ORDER || a.isSmallOrder()) return false;
    // The library's own `verify` multiplies by the cofactor, and so takes signatures that validators refuse.
    const k = bytesToNumberLE(sha512(concat(r, key, message))) % Point.Fn.ORDER;
    const found = Point.BASE.multiplyUnsafe(s).subtract(a.multiplyUnsafe(k));
    return equal(found.toBytes(), r) && !found.isSmallOrder();
  } catch {
    return false;
  }
}

/** ML-DSA-44 (FIPS 204) with the empty context. */
export function verifyMlDsa44(key: Uint8Array, message: Uint8Array, signature: Uint8Array): boolean {
  try {
    return ml_dsa44.verify(signature, message, key);
  } catch {
    return false;
  }
}
