// Pictures from the server, kept in memory. The browser's own cache would write them to disk.
import { patiently, request } from "/api.js";

const MAXIMUM_BYTES = 600e6;
const SLICES_AHEAD = 6;
// Browsers open six connections. Some stay free for what the reader asks for.
const FETCHES_AHEAD = 3;

// By path, the least recently used first.
const cache = new Map();
let cachedBytes = 0;

function cached(path, read) {
  let entry = cache.get(path);
  cache.delete(path);
  if (!entry) {
    entry = { bytes: 0, promise: patiently(() => request("GET", path, { read }), null, 8) };
    entry.promise.then(
      (picture) => admit(path, entry, picture),
      () => cache.delete(path),
    );
  }
  cache.set(path, entry);
  return entry.promise;
}

function admit(path, entry, picture) {
  if (cache.get(path) !== entry) return;
  entry.bytes = picture.width * picture.height * 4;
  cachedBytes += entry.bytes;
  for (const [oldPath, old] of cache) {
    if (cachedBytes <= MAXIMUM_BYTES) break;
    cache.delete(oldPath);
    cachedBytes -= old.bytes;
  }
}

export function forgetPictures() {
  cache.clear();
  cachedBytes = 0;
}

const described = (response) => JSON.parse(response.headers.get("Frame"));
const framed = (frame) => (frame ? `frame=${frame}` : "");

// A slice is { source, frame }. The source is "files/ID" or "queries/ID". Frame 0 is the middle one.
export function preview({ source, frame }, size) {
  const query = [`size=${size}`, framed(frame)].filter(Boolean).join("&");
  return cached(`${source}/preview?${query}`, async (response) => ({
    ...described(response),
    bitmap: await createImageBitmap(await response.blob()),
  }));
}

export function values({ source, frame }) {
  return cached(`${source}/values?${framed(frame)}`, async (response) => {
    const picture = described(response);
    const Samples = picture.bits === 8 ? Uint8Array : Uint16Array;
    return { ...picture, samples: new Samples(await response.arrayBuffer()) };
  });
}

// The slices of a series in order. It fetches the neighbours of the shown one ahead.
export class Stack {
  constructor(slices) {
    this.slices = slices;
    this.wanted = [];
    this.running = 0;
  }

  // From the answer to GET /api/cases/ID.
  static ofCase({ files }) {
    // A file can claim any number of frames.
    const all = files.flatMap(({ id, frames, frame_order: order, middle_frame: middle }) =>
      Array.from({ length: Math.min(frames, 10_000) }, (_, at) => ({
        source: `files/${id}`,
        frame: order?.[at] ?? at + 1,
        middle,
      })),
    );
    return new Stack(all);
  }

  // The place of a frame, or of the middle frame of its file.
  indexOf({ source, frame }) {
    const own = this.slices.flatMap((slice, index) => (slice.source === source ? [index] : []));
    const wanted = frame || this.slices[own[0]]?.middle;
    const found = own.find((index) => this.slices[index].frame === wanted);
    return found ?? own[own.length >> 1] ?? this.slices.length >> 1;
  }

  fetchAround(index) {
    const steps = Array.from({ length: SLICES_AHEAD }, (_, at) => [at + 1, -at - 1]).flat();
    this.wanted = steps.map((step) => this.slices[index + step]).filter(Boolean);
    while (this.running < FETCHES_AHEAD && this.wanted.length) this.work();
  }

  async work() {
    this.running++;
    // The viewer reports the error of a slice when it is shown.
    while (this.wanted.length) await values(this.wanted.shift()).catch(() => (this.wanted = []));
    this.running--;
  }
}
