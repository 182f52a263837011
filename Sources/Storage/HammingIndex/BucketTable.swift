/// A table of 2^width buckets, most of them empty. One bit for each bucket says whether it is
/// empty.
///
/// The bits of 65,536 buckets fit into the first-level cache, so that an empty bucket costs no
/// cache miss. Buckets are allocated in pages: a small index stays small, and copy-on-write copies
/// a page.
struct BucketTable<Bucket: Sendable>: Sendable {
  private static var pageBits: Int { 8 }

  private var occupied: [UInt64]
  private var pages: [[Bucket?]]

  init(width: Int) {
    let size = 1 << width
    occupied = Array(repeating: 0, count: (size + 63) / 64)
    pages = Array(
      repeating: [], count: (size + (1 << Self.pageBits) - 1) >> Self.pageBits)
  }

  /// Returns the bucket of a key, or nil if it is empty.
  subscript(key: Int) -> Bucket? {
    occupied[key >> 6] >> UInt64(key & 63) & 1 == 1 ? pages[key >> Self.pageBits][key & 255] : nil
  }

  /// Changes a bucket in place. Nil stands for an empty bucket, before and after.
  mutating func modify(_ key: Int, _ body: (inout Bucket?) -> Void) {
    let page = key >> Self.pageBits
    if pages[page].isEmpty { pages[page] = Array(repeating: nil, count: 1 << Self.pageBits) }
    body(&pages[page][key & 255])
    let bit: UInt64 = 1 << UInt64(key & 63)
    let isEmpty = pages[page][key & 255] == nil
    if isEmpty { occupied[key >> 6] &= ~bit } else { occupied[key >> 6] |= bit }
  }
}
