/** Store the page's compressed script as text. Five characters hold four bytes, which is 6% shorter than base64. */

/** None of these characters can end a string or a script element, or form one of the page's placeholders. */
const DIGITS = "#%()*+,-./0123456789:;=>?ABCDEFGHIJKLMNOPQRSTUVWXYZ[]^_abcdefghijklmnopqrstuvwxyz{|}~";
const BASE = 85;

/** The last word is padded with zeros, so `decodeBase85` needs the number of bytes. */
export function encodeBase85(bytes: Uint8Array): string {
  const padded = new Uint8Array(4 * Math.ceil(bytes.length / 4));
  padded.set(bytes);
  const words = new DataView(padded.buffer);
  let text = "";
  for (let offset = 0; offset < padded.length; offset += 4) {
    const word = words.getUint32(offset);
    for (let power = 4; power >= 0; power--) text += DIGITS.charAt(Math.floor(word / BASE ** power) % BASE);
  }
  return text;
}

export function decodeBase85(text: string, length: number): ArrayBuffer {
  const words = new DataView(new ArrayBuffer(4 * Math.ceil(length / 4)));
  let place = 0;
  for (let offset = 0; offset < words.byteLength; offset += 4) {
    let word = 0;
    for (let digit = 0; digit < 5; digit++) word = word * BASE + DIGITS.indexOf(text.charAt(place++));
    words.setUint32(offset, word);
  }
  return words.buffer.slice(0, length);
}
