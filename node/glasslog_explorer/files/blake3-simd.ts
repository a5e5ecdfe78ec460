/**
 * BLAKE3's compression function for four inputs at once, as WebAssembly with 128-bit SIMD.
 *
 * The module is assembled here at run time, so the page contains no binary and its build needs no compiler.
 * Each vector holds the same word of four inputs, as in the reference implementation's `hash4`.
 */

export const IV = [0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a, 0x510e527f, 0x9b05688c, 0x1f83d9ab, 0x5be0cd19];
export const [BLOCK, CHUNK, DIGEST] = [64, 1024, 32];
export const [CHUNK_START, CHUNK_END, PARENT, ROOT] = [1, 2, 4, 8];

const PERMUTATION = [2, 6, 3, 10, 7, 0, 4, 13, 1, 11, 12, 5, 9, 14, 15, 8];

/** Four state words and two message words. */
type Step = readonly [a: number, b: number, c: number, d: number, x: number, y: number];

/** The 56 applications of the G function: seven rounds of four columns and four diagonals. */
export const STEPS = Array.from({ length: 56 }, (_, step): Step => {
  const [round, place, shift] = [step >> 3, step % 8, (step >> 2) % 2];
  const state = (row: number) => 4 * row + ((place + shift * row) % 4);
  const word = (at: number, turns = round): number => (turns ? word(PERMUTATION[at] ?? 0, turns - 1) : at);
  return [state(0), state(1), state(2), state(3), word(2 * place), word(2 * place + 1)];
});

/** Both functions read four adjacent inputs from `memory`, and then write their four chaining values. */
export interface Simd {
  memory: Uint8Array;
  chunks(input: number, output: number, firstChunk: number): void;
  parents(input: number, output: number): void;
}

type Code = number | readonly Code[];

const flatten = (code: Code): number[] => (typeof code === "number" ? [code] : code.flatMap(flatten));
const count = (length: number) => Array.from({ length }, (_, at) => at);
const unsigned = (value: number): Code => (value < 128 ? value : [(value & 127) | 128, unsigned(value >> 7)]);
const signed = (value: number): Code =>
  value >= -64 && value < 64 ? value & 127 : [(value & 127) | 128, signed(value >> 7)];
const list = (...items: Code[]): Code => [unsigned(items.length), items];
const sized = (code: Code): Code => [unsigned(flatten(code).length), code];

const [I32, V128, FUNCTION, LOOP, END, BRANCH_IF, SELECT] = [0x7f, 0x7b, 0x60, [0x03, 0x40], 0x0b, 0x0d, 0x1b];
const [I32_NE, I32_ADD, I32_OR] = [0x47, 0x6a, 0x72];
const vector = (opcode: number): Code => [0xfd, unsigned(opcode)];
const [LOAD, STORE, CONSTANT, SHUFFLE, SPLAT] = [vector(0), vector(11), vector(12), vector(13), vector(17)];
const [OR, XOR, SHIFT_LEFT, SHIFT_RIGHT, ADD] = [vector(80), vector(81), vector(171), vector(173), vector(174)];
const get = (local: number): Code => [0x20, local];
const set = (local: number, ...value: Code[]): Code => [value, 0x21, local];
const integer = (value: number): Code => [0x41, signed(value | 0)];
const splat = (value: number): Code => [integer(value), SPLAT];

/** The locals: three parameters, the offset of the current block, then 16, 16 and 4 vectors. */
const [INPUT, OUTPUT, COUNTER, OFFSET, STATE, MESSAGE, SPARE] = [0, 1, 2, 3, 4, 20, 36];

/** Transpose the 4 × 4 words in the locals from `first` on. */
function transpose(first: number): Code {
  const pick = (left: number, right: number, words: number[]) => [
    get(left),
    get(right),
    SHUFFLE,
    words.map((word) => count(4).map((at) => 4 * word + at)),
  ];
  const interleave = (at: number) => pick(first + (at & 2), first + (at | 1), at & 1 ? [2, 6, 3, 7] : [0, 4, 1, 5]);
  const join = (at: number) => pick(SPARE + (at >> 1), SPARE + 2 + (at >> 1), at & 1 ? [2, 3, 6, 7] : [0, 1, 4, 5]);
  return [count(4).map((at) => set(SPARE + at, interleave(at))), count(4).map((at) => set(first + at, join(at)))];
}

/** Rotate `target ^ other` to the right. In V8, shifts are faster than byte shuffles. */
function rotate(target: number, other: number, bits: number): Code {
  const rotated = [get(target), integer(bits), SHIFT_RIGHT, get(target), integer(32 - bits), SHIFT_LEFT, OR];
  return [set(target, get(target), get(other), XOR), set(target, rotated)];
}

function mix([a, b, c, d, x, y]: Step): Code {
  const half = (word: number, first: number, second: number) => [
    set(STATE + a, get(STATE + a), get(MESSAGE + word), ADD, get(STATE + b), ADD),
    rotate(STATE + d, STATE + a, first),
    set(STATE + c, get(STATE + c), get(STATE + d), ADD),
    rotate(STATE + b, STATE + c, second),
  ];
  return [half(x, 16, 12), half(y, 8, 7)];
}

/** Return a function that hashes four inputs of `bytes` each. `counters` and `flags` give a vector for each block. */
function assemble(bytes: number, counters: Code, flags: Code): Code {
  const address = [get(INPUT), get(OFFSET), I32_ADD];
  const load = (at: number) => [address, LOAD, 0, unsigned(bytes * (at % 4) + 16 * (at >> 2))];
  const store = (at: number) => [get(OUTPUT), get(STATE + at), STORE, 0, DIGEST * (at % 4) + 16 * (at >> 2)];
  const lowerRows = [...IV.slice(0, 4).map(splat), counters, splat(0), splat(BLOCK), flags];
  return sized([
    list([1, I32], [36, V128]),
    IV.map((word, at) => set(STATE + at, splat(word))),
    LOOP,
    count(16).map((at) => set(MESSAGE + at, load(at))),
    count(4).map((at) => transpose(MESSAGE + 4 * at)),
    lowerRows.map((value, at) => set(STATE + 8 + at, value)),
    STEPS.map(mix),
    count(8).map((at) => set(STATE + at, get(STATE + at), get(STATE + 8 + at), XOR)),
    set(OFFSET, get(OFFSET), integer(BLOCK), I32_ADD),
    [get(OFFSET), integer(bytes), I32_NE, BRANCH_IF, 0, END],
    [transpose(STATE), transpose(STATE + 4), count(8).map(store), END],
  ]);
}

/** Return null if the browser has no WebAssembly or no SIMD, or if a content policy forbids compiling it. */
export function compileSimd(memoryBytes: number): Simd | null {
  const flagAt = (offset: number, flag: number) => [
    integer(0),
    integer(flag),
    get(OFFSET),
    integer(offset),
    I32_NE,
    SELECT,
  ];
  const flags = [flagAt(0, CHUNK_START), flagAt(CHUNK - BLOCK, CHUNK_END), I32_OR, SPLAT];
  const counters = [get(COUNTER), SPLAT, CONSTANT, count(4).map((lane) => [lane, 0, 0, 0]), ADD];
  const name = (text: string) => list(...new TextEncoder().encode(text));
  const sections: [id: number, content: Code][] = [
    [1, list([FUNCTION, list(I32, I32, I32), list()])], // types
    [3, list(0, 0)], // each function's type
    [5, list([0, unsigned(Math.ceil(memoryBytes / 65_536))])], // memories
    [7, list([name("chunks"), 0, 0], [name("parents"), 0, 1], [name("memory"), 2, 0])], // exports
    [10, list(assemble(CHUNK, counters, flags), assemble(BLOCK, splat(0), splat(PARENT)))], // code
  ];
  const binary = flatten([0, 0x61, 0x73, 0x6d, 1, 0, 0, 0, sections.map(([id, content]) => [id, sized(content)])]);
  try {
    const { exports } = new WebAssembly.Instance(new WebAssembly.Module(new Uint8Array(binary)));
    return { ...exports, memory: new Uint8Array((exports.memory as WebAssembly.Memory).buffer) } as Simd;
  } catch {
    return null;
  }
}
