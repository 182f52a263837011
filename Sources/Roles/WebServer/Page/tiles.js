// The tiles of a mosaic, which the viewer shows one at a time. Positions stay those of the whole
// frame, so boxes and rulers mean the same as for other pictures.

/**
 * @typedef {{tiles: number, across: number, down: number}} Mosaic
 * @typedef {{display_width: number, display_height: number, mosaic?: Mosaic}} Picture
 * @typedef {{source: string, frame: number, tile?: number, tiles?: number, place?: unknown}} Slice
 */

/**
 * Returns the part of a picture that a slice shows.
 * @param {Picture} picture
 * @param {number | null} [tile]
 */
export function areaOf({ display_width, display_height, mosaic }, tile) {
  if (!mosaic || typeof tile !== "number" || tile >= mosaic.across * mosaic.down)
    return { x: 0, y: 0, width: display_width, height: display_height };
  const width = display_width / mosaic.across;
  const height = display_height / mosaic.down;
  const row = Math.floor(tile / mosaic.across);
  return { x: (tile % mosaic.across) * width, y: row * height, width, height };
}

/**
 * Returns the tile with the middle of a box or a line, or undefined if the picture is no mosaic.
 * @param {Picture} picture
 * @param {number[]} points Two positions, as x, y, x, y.
 */
export function tileAt({ display_width, display_height, mosaic }, [x0, y0, x1, y1]) {
  if (!mosaic) return undefined;
  const column = Math.floor(((x0 + x1) / 2 / display_width) * mosaic.across);
  const row = Math.floor(((y0 + y1) / 2 / display_height) * mosaic.down);
  const tile = row * mosaic.across + Math.min(column, mosaic.across - 1);
  return Math.min(Math.max(tile, 0), mosaic.tiles - 1);
}

/**
 * Returns the slices with one for each tile. The first mosaic is taken for typical of its series,
 * and later calls correct only the file that differs.
 * @param {Slice[]} slices
 * @param {string} source The file that has this layout.
 * @param {Mosaic} [mosaic]
 * @returns {Slice[]}
 */
export function tiled(slices, source, mosaic) {
  const isFirst = slices.every((slice) => !slice.tiles);
  return slices.flatMap((slice) => {
    if (!isFirst && slice.source !== source) return [slice];
    if (slice.tile) return [];
    return Array.from({ length: mosaic?.tiles ?? 1 }, (_, tile) => ({
      ...slice,
      // A dropped file gets its source when it is first needed.
      get source() {
        return slice.source;
      },
      tile: mosaic && tile,
      tiles: mosaic?.tiles,
      // The position of a mosaic is that of no tile.
      place: undefined,
    }));
  });
}
