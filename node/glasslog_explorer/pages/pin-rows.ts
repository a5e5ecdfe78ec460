/** Render lists of pins: below a search by digest, beside a model, and in the file check. */

import { distinct } from "../claims/claim.ts";
import { Claims } from "../claims/claim-lookup.ts";
import { formatSource } from "../claims/formatting.ts";
import { describeState } from "../claims/index.ts";
import { type LoggedPin, listPinsOfWeights, toPinRef } from "../claims/logged-pins.ts";
import { type Sentence, say } from "../sentences.ts";
import { aside, code, list, panel, paragraph, sources } from "./components.ts";
import { type Child, element, joined } from "./dom.ts";
import type { Visit } from "./session.ts";
import { flagTags, workLink } from "./status.ts";

const PINS_SHOWN = 12;

export function namePinners(pins: readonly { author: string }[]): Sentence {
  return say("site.pin.by", { names: { list: distinct(pins, ({ author }) => author).map(({ author }) => author) } });
}

/** Render a pin's source with its abbreviated commit, as text. */
export function showSource({ predicate }: LoggedPin): HTMLElement {
  return code(formatSource(predicate));
}

/** Render pins, each with its pinner and status, and with the link that `offer` returns. */
export async function listPins(
  { finder }: Visit,
  pins: readonly LoggedPin[],
  offer?: (pin: LoggedPin) => Child,
): Promise<Child> {
  const rows = pins.slice(0, PINS_SHOWN).map(async (pin) => {
    const found = await describeState(finder, toPinRef(pin));
    return [
      paragraph(element("b", {}, workLink(found)), flagTags(found)),
      aside(joined([namePinners([pin]), showSource(pin)], " · "), sources([pin.index]), offer?.(pin)),
    ];
  });
  const left = pins.length - PINS_SHOWN;
  return [list(await Promise.all(rows), "entries"), left > 0 && aside(say("site.model.more", { count: left }))];
}

/** Render the pins of weights that an author also attests. They contest nothing (PN1). */
export async function showPinsOfWeights(opened: Visit, root: Uint8Array, offer?: (pin: LoggedPin) => Child) {
  const claims = new Claims(opened.finder);
  const pins = await claims.effective(await listPinsOfWeights(claims, root, { also: null }));
  if (!pins.length) return null;
  return panel(say("site.pin.of-weights"), [await listPins(opened, pins, offer), aside(say("site.pin.meaning"))]);
}
