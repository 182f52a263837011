// Pictures from the server, kept in memory. The browser's own cache would write them to disk.
import { retrying, request } from "/api.js";
import { SAMPLE_TYPES, samplesOf } from "/samples.js";

const MAXIMUM_BYTES = 600e6;
const SLICES_AHEAD = 6;
// Browsers open six connections. Some stay free for what the reader asks for.
const FETCHES_AHEAD = 3;

// By path, the least recently used first.
const cache = new Map();
let cachedBytes = 0;

function cached(path, read, accept) {
  let entry = cache.get(path);
  cache.delete(path);
  if (!entry) {
    const fetch = () => retrying(() => request("GET", path, { read, accept }), null, 8);
    entry = { bytes: 0, promise: withQuery(path.split("/")[1], fetch) };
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

// The dropped files, by the ids of their queries.
const queries = new Map();

// Sends a dropped file to the user's daemon, and returns the id of the query.
export async function keepQuery(file, signal) {
  const options = { file: await file.open(), signal };
  const { id } = await retrying(() => request("POST", "queries", options), signal);
  queries.set(id, file);
  return id;
}

// Returns `attempt()`. Only one daemon has a query, so its stand-in gets the file again.
export async function withQuery(id, attempt) {
  try {
    return await attempt();
  } catch (error) {
    if (error.reason !== "NoSuchQuery" || !queries.has(id)) throw error;
    await keepQuery(queries.get(id));
    return attempt();
  }
}

// The slices of the series that was last dropped as a query.
let dropped = [];

// A slice gets its source from `keep()`, which sends its file when it is first needed.
export function rememberDropped(files, query, source, levels) {
  dropped = files.map((file, at) => {
    const slice = { source: file === query ? source : null, frame: 0, place: levels?.[at] };
    slice.keep = async () => {
      slice.source ??= `queries/${await keepQuery(file)}`;
    };
    return slice;
  });
}

export function forgetPictures() {
  dropped = [];
  queries.clear();
  cache.clear();
  cachedBytes = 0;
}

const described = (response) => JSON.parse(response.headers.get("Frame"));
export const windowText = ({ center, width }) =>
  `${Math.round(center)},${Math.max(1, Math.round(width))}`;
const framed = (frame) => (frame ? `frame=${frame}` : "");

// A slice is { source, frame }. The source is "files/ID" or "queries/ID". Frame 0 is the middle one.
// A raw preview also shows what a shutter hides.
export function preview({ source, frame, window }, size, isRaw = false) {
  const look = isRaw ? "raw=true" : window && `window=${windowText(window)}`;
  const query = [`size=${size}`, framed(frame), look].filter(Boolean).join("&");
  return cached(`${source}/preview?${query}`, async (response) => ({
    ...described(response),
    bitmap: await createImageBitmap(await response.blob()),
  }));
}

// The file's window if its values are Hounsfield units, or else null.
export async function windowOfCT({ source, frame }) {
  const path = `${source}/values?${["size=16", framed(frame)].filter(Boolean).join("&")}`;
  const picture = await cached(path, described);
  const window = { center: picture.window_center, width: picture.window_width };
  return picture.unit === "HU" ? window : null;
}

export async function values(slice) {
  await slice.keep?.();
  const read = async (response) => {
    const picture = described(response);
    return { ...picture, samples: await samplesOf(response, picture.bits) };
  };
  const path = `${slice.source}/values?${framed(slice.frame)}`;
  const picture = await cached(path, read, SAMPLE_TYPES);
  if (!picture.table) return picture;
  // The reader's windows and the readout need the values before the file's lookup table.
  const raw = await cached(`${path}${slice.frame ? "&" : ""}raw=true`, read, SAMPLE_TYPES);
  return { ...raw, tableOutput: picture };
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
    const all = files.flatMap(({ id, frames, frame_order: order, middle_frame: middle, ...more }) =>
      Array.from({ length: Math.min(frames, 10_000) }, (_, at) => ({
        source: `files/${id}`,
        frame: order?.[at] ?? at + 1,
        middle,
        place: more.levels?.[order ? order[at] - 1 : at],
        spacing: more.frame_spacing_millimetres,
      })),
    );
    return new Stack(all);
  }

  // The dropped series that has this query. It is empty if there is none.
  static ofDropped(source) {
    const isKnown = dropped.length > 1 && dropped.some((slice) => slice.source === source);
    return new Stack(isKnown ? dropped : []);
  }

  // The place of a frame, or of the middle frame of its file. A mosaic has its middle tile.
  indexOf({ source, frame, tile }) {
    const own = this.slices.flatMap((slice, index) => (slice.source === source ? [index] : []));
    const wanted = frame || this.slices[own[0]]?.middle;
    const found = own.filter((index) => this.slices[index].frame === wanted);
    const among = found.length ? found : own;
    return (
      among.find((index) => tile >= 0 && this.slices[index].tile === tile) ??
      among[among.length >> 1] ??
      this.slices.length >> 1
    );
  }

  // The place of the slice that plays some steps later. If `isOwnLoop`, a file with several frames
  // or tiles repeats by itself.
  later(index, steps, isOwnLoop) {
    const { slices } = this;
    const isOwn = (at) => slices[at]?.source === slices[index].source;
    let [first, end] = [index, index + 1];
    while (isOwn(first - 1)) first--;
    while (isOwn(end)) end++;
    if (!isOwnLoop || end - first < 2) [first, end] = [0, slices.length];
    return first + ((index - first + steps) % (end - first));
  }

  // `later(steps)` gives the slices of a playing loop.
  fetchAround(index, later = null) {
    const places = Array.from({ length: SLICES_AHEAD }, (_, at) =>
      later ? [later(2 * at + 1), later(2 * at + 2)] : [index + at + 1, index - at - 1],
    );
    this.wanted = places.flat().flatMap((at) => this.slices[at] ?? []);
    while (this.running < FETCHES_AHEAD && this.wanted.length) this.work();
  }

  async work() {
    this.running++;
    // The viewer reports the error of a slice when it is shown.
    while (this.wanted.length) await values(this.wanted.shift()).catch(() => (this.wanted = []));
    this.running--;
  }
}
