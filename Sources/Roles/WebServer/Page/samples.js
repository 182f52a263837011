// The samples of a frame, which the server may send compressed
// (docs/design/site.md#the-web-server).

const PLANES = "application/vnd.sfmedir.planes";
export const SAMPLE_TYPES = `${PLANES}, application/octet-stream`;

/**
 * @param {Response} response
 * @param {number} bits
 */
export async function samplesOf(response, bits) {
  const body = await response.arrayBuffer();
  if (response.headers.get("Content-Type") === PLANES) return joined(new Uint8Array(body));
  return bits === 8 ? new Uint8Array(body) : new Uint16Array(body);
}

/**
 * Adds up the differences between samples. Their lower bytes come first, and then the upper ones.
 * @param {Uint8Array} planes
 */
function joined(planes) {
  const count = planes.length >> 1;
  const samples = new Uint16Array(count);
  let sample = 0;
  for (let at = 0; at < count; at++) {
    const zigzag = planes[at] | (planes[count + at] << 8);
    sample = (sample + ((zigzag >> 1) ^ -(zigzag & 1))) & 0xffff;
    samples[at] = sample;
  }
  return samples;
}
