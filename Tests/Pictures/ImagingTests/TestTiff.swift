import Dicom

/// A TIFF file that is assembled from tags.
enum TestTiff {
  struct Page {
    var width: Int
    var height: Int
    /// The strips, or the tiles if the tags have a tile width (322).
    var blocks: [[UInt8]]
    /// Added to those of an uncompressed grey page with 8 bits.
    var tags: [Int: [Int]] = [:]
  }

  static func file(_ pages: [Page], isBig: Bool = false, bigEndian: Bool = false) -> [UInt8] {
    func encode(_ values: [Int], _ width: Int) -> [UInt8] {
      values.reduce(into: []) { $0.append($1, width: width, bigEndian: bigEndian) }
    }
    let wide = isBig ? 8 : 4
    var file = Array((bigEndian ? "MM" : "II").utf8) + encode(isBig ? [43, 8, 0] : [42], 2)
    var link = file.count
    file += encode([0], wide)
    func place(_ bytes: [UInt8]) -> Int {
      defer { file += bytes }
      return file.count
    }
    for page in pages {
      var tags = page.tags.merging([256: [page.width], 257: [page.height], 258: [8], 262: [1]]) {
        own, _ in own
      }
      tags[tags[322] == nil ? 273 : 324] = page.blocks.map(place)
      tags[tags[322] == nil ? 279 : 325] = page.blocks.map(\.count)
      var directory = encode([tags.count], isBig ? 8 : 2)
      for (tag, values) in tags.sorted(by: { $0.key < $1.key }) {
        let bytes = encode(values, 4)
        directory += encode([tag, 4], 2) + encode([values.count], wide)
        directory +=
          bytes.count > wide
          ? encode([place(bytes)], wide) : bytes + repeatElement(0, count: wide - bytes.count)
      }
      file.replaceSubrange(link..<link + wide, with: encode([file.count], wide))
      link = file.count + directory.count
      file += directory + encode([0], wide)
    }
    return file
  }
}
