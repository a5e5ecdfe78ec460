/** Decide whether a copy of the log is recent enough to show that nothing objects (VD6), as `copy_age.py` does. */

import { type Sentence, say } from "../sentences.ts";
import type { Log } from "../verifier/log.ts";

const MAX_AGE_MS = 86_400_000;
/** By this much, honest clocks may date a checkpoint ahead of its reader's clock. */
const AHEAD_MS_MAX = 300_000;

/** Return the median of the signers' timestamps, which one wrong clock cannot move; or the witnesses' earlier time. */
export function signedAt({ cosigners, witnessed }: Log): number {
  const times = cosigners.map((cosigner) => cosigner.time).sort((a, b) => a - b);
  return Math.min(times[Math.floor((times.length - 1) / 2)] ?? 0, witnessed?.time ?? Infinity);
}

/** Return why the copy is not known to be recent enough; null if it is. What it has against a model counts anyway. */
export function checkAge(log: Log): Sentence | null {
  const time = { time: signedAt(log), clock: true };
  const age = Date.now() - time.time;
  if (age < -AHEAD_MS_MAX) return say("answer.why.ahead", { time });
  if (age > MAX_AGE_MS) return say("answer.why.stale", { time });
  return null;
}
