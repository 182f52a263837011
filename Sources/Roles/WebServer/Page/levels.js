// The levels of slices: their distances from the patient's origin
// (docs/design/search.md#the-level-in-a-prior).

/**
 * @typedef {{millimetres: number, normal: number[]}} Level
 * @typedef {{source: string, frame: number, place?: Level | null, spacing?: number}} Slice
 */

const LEAST_COSINE = 0.8;
// Slices whose levels differ by less are at one place, such as those of two phases.
const SAME_MILLIMETRES = 0.05;
// A slice that is further from a level does not show it, as in the API.
export const FARTHEST_MILLIMETRES = 10;

/**
 * @param {Level} one
 * @param {Level} other
 */
export const areComparable = (one, other) =>
  one.normal.reduce((sum, part, axis) => sum + part * other.normal[axis], 0) >= LEAST_COSINE;

/**
 * Returns the slice nearest to a level, or null if none is parallel to it. `isOutside` says that
 * the series ends before that level. Of several volumes, that of `present` is kept.
 * @param {Slice[]} slices
 * @param {Level} level
 * @param {number} present
 */
export function nearest(slices, level, present) {
  const found = slices.flatMap(({ place }, index) =>
    place && areComparable(place, level)
      ? [{ index, step: place.millimetres - level.millimetres }]
      : [],
  );
  if (!found.length) return null;
  const least = found.reduce((all, { step }) => Math.min(all, Math.abs(step)), Infinity);
  const volume = volumes(slices);
  /** @param {{index: number}} one */
  const away = ({ index }) => Math.abs(volume[index] - (volume[present] ?? 0));
  const [best] = found
    .filter(({ step }) => Math.abs(step) <= least + SAME_MILLIMETRES)
    .sort((one, other) => away(one) - away(other));
  const isOutside = found.every(({ step }) => step > 0) || found.every(({ step }) => step < 0);
  return { index: best.index, distance: least, isOutside };
}

/**
 * For each slice, how often its level has occurred before it.
 * @param {Slice[]} slices
 */
function volumes(slices) {
  const seen = new Map();
  return slices.map(({ place }) => {
    const key = Math.round((place?.millimetres ?? 0) / SAME_MILLIMETRES);
    seen.set(key, (seen.get(key) ?? -1) + 1);
    return seen.get(key);
  });
}

/**
 * @param {Level} level
 * @param {number} millimetres
 */
export const shifted = (level, millimetres) => ({
  ...level,
  millimetres: level.millimetres + millimetres,
});

/**
 * Returns the slice of a result that is as far from its best match as the query's slice is from
 * the query. Without positions, the spacing of the slices counts, or else their numbers.
 * @typedef {{stack: {slices: Slice[]}, index: number, foundIndex: number}} Scrolled
 * @param {Scrolled} from
 * @param {Scrolled} to
 */
export function linkedIndex(from, to) {
  const here = from.stack.slices[from.index]?.place;
  const start = from.stack.slices[from.foundIndex]?.place;
  const other = to.stack.slices[to.foundIndex]?.place;
  if (!here || !start || !other) {
    const ratio = spacingAt(from) / spacingAt(to) || 1;
    return to.foundIndex + Math.round(ratio * (from.index - from.foundIndex));
  }
  const level = shifted(other, here.millimetres - start.millimetres);
  return nearest(to.stack.slices, level, to.index)?.index ?? to.index;
}

/**
 * The millimetres between the found slice and its neighbour, or NaN if they are not known.
 * @param {Scrolled} viewer
 */
function spacingAt({ stack: { slices }, foundIndex }) {
  const [one, next] = [slices[foundIndex], slices[foundIndex + 1] ?? slices[foundIndex - 1]];
  const levels = [one, next].map((slice) => slice?.place?.millimetres ?? NaN);
  return one?.spacing || Math.abs(levels[0] - levels[1]) || NaN;
}
