/// Finds the bytes of a DICOM file's compressed frames (JPEG, JPEG-LS, JPEG 2000) that no decoder
/// needs and that could name a patient: comments, application segments, and bytes after the end of
/// a frame.
///
/// DICOM stores compressed frames in pieces, which it calls fragments. A frame begins with a
/// fragment, and may continue in the next ones at any byte.
package struct CommentScanner {
  /// The byte ranges of the DICOM file in which its compressed frames have comments, application
  /// segments or trailing bytes, ascending. No range is empty, and each lies inside one fragment
  /// (one item of the encapsulated pixel data).
  package private(set) var comments: [Range<Int>] = []
  /// The content of each Exif segment that the scan has found, from the name "Exif" on.
  package private(set) var exifSegments: [ArraySlice<UInt8>] = []
  /// The number of frames that the scan has found, whatever the file states.
  private(set) var frameCount = 0
  private var current: ArraySlice<UInt8> = []
  private var following: ArraySlice<ArraySlice<UInt8>>

  package init(_ fragments: [ArraySlice<UInt8>]) { following = fragments[...] }

  package mutating func scan(transferSyntax: String) throws(StaysAtSite) {
    if transferSyntax == TransferSyntax.runLength {
      // This format has no place for comments. A frame's first segment is always at offset 64.
      frameCount = following.count { $0.dropFirst(4).starts(with: [64, 0, 0, 0]) }
      return
    }
    guard let codec = TransferSyntax.codec(of: transferSyntax),
      (50...93).contains(codec) || (201...203).contains(codec)
    else { throw .unknownEncoding }
    while let fragment = following.popFirst() {
      if fragment.allSatisfy({ $0 == 0 }) { continue }
      current = fragment
      frameCount += 1
      if fragment.starts(with: [0, 0, 0, 12, 0x6A, 0x50]) { try scanBoxes() }
      switch try number(2) {
      case 0xFFD8: try scanJPEG()
      case 0xFF4F: try scanJPEG2000()
      default: throw .unknownEncoding
      }
      try skip(current.count, isComment: true)
    }
  }

  /// Scans a JPEG stream, or one of JPEG-LS, in whose coded data a byte below 0x80 follows each
  /// 0xFF.
  private mutating func scanJPEG() throws(StaysAtSite) {
    var isInScan = false
    while true {
      let marker = try nextMarker(from: 0x80, skipsComment: !isInScan)
      if marker == 0xD9 { return }
      if (0xD0...0xD8).contains(marker) { continue }
      let length = try number(2) - 2
      isInScan = marker == 0xDA
      if marker == 0xE1, startsWith("Exif\0") {
        exifSegments.append(current.prefix(max(length, 0)))
      }
      // These three headers tell the decoder the colour transform.
      let needed =
        switch marker {
        case 0xC0...0xDF, 0xF7, 0xF8: length
        case 0xE0 where startsWith("JFIF\0"): 14
        case 0xE8 where startsWith("mrfx"): 5
        case 0xEE where startsWith("Adobe"): 12
        default: 0
        }
      try skip(min(needed, length))
      try skip(max(length - needed, 0), isComment: true)
    }
  }

  private mutating func scanJPEG2000() throws(StaysAtSite) {
    // The bytes left in the tile-part. Not positive if it extends to the end of the frame.
    var left = 0
    while true {
      let marker = try number(2)
      if marker == 0xFFD9 { return }
      if marker == 0xFF93 {
        guard left > 0 else { break }
        try skip(left - 2)
        continue
      }
      let length = try number(2)
      switch marker {
      case 0xFF90 where length == 10:
        try skip(2)
        left = try number(4)
        try skip(2)
      case 0xFF50...0xFF63, 0xFF70...0xFF79: try skip(length - 2)
      case 0xFF64: try skip(length - 2, isComment: true)
      default: throw .unknownEncoding
      }
      left -= length + 2
    }
    while case let marker = try nextMarker(from: 0x90, skipsComment: false), marker != 0xD9 {
      if marker == 0x91 { try skip(4) }
    }
  }

  /// Scans the boxes of a JP2 container up to its code stream. DICOM forbids this container, but
  /// some devices write it.
  private mutating func scanBoxes() throws(StaysAtSite) {
    while true {
      let length = try number(4)
      let isStream = startsWith("jp2c")
      let isHeader = startsWith("jp2h")
      let isNeeded = ["jP  ", "ftyp", "ihdr", "bpcc", "pclr", "cmap", "cdef"]
        .contains(where: startsWith)
      // A longer colour box holds a profile with text.
      let isColour = startsWith("colr")
      if isColour, length > 15 { throw .unknownEncoding }
      try skip(4)
      if isStream { return }
      if !isHeader { try skip(length - 8, isComment: !isNeeded && !isColour) }
    }
  }

  private func startsWith(_ text: String) -> Bool {
    (Array(current.prefix(8)) + (following.first ?? []).prefix(8)).starts(with: text.utf8)
  }

  private mutating func nextMarker(from lowest: Int, skipsComment: Bool) throws(StaysAtSite) -> Int
  {
    while true {
      try refill()
      let count = current.withUnsafeBufferPointer { $0.firstIndex(of: 0xFF) ?? $0.count }
      try skip(count, isComment: skipsComment)
      if current.isEmpty { continue }
      var marker = 0xFF
      while marker == 0xFF { marker = try number(1) }
      if marker >= lowest { return marker }
    }
  }

  private mutating func refill() throws(StaysAtSite) {
    while current.isEmpty {
      guard let next = following.popFirst() else { throw .unknownEncoding }
      current = next
    }
  }

  private mutating func number(_ width: Int) throws(StaysAtSite) -> Int {
    var value = 0
    for _ in 0..<width {
      try refill()
      value = value << 8 | Int(current.removeFirst())
    }
    return value
  }

  private mutating func skip(_ count: Int, isComment: Bool = false) throws(StaysAtSite) {
    guard count >= 0, comments.count < 1 << 20 else { throw .unknownEncoding }
    var left = count
    while left > 0 {
      try refill()
      let part = current.prefix(left)
      if isComment, part.contains(where: { $0 != 0 }) { comments.append(part.indices) }
      current = current[part.endIndex...]
      left -= part.count
    }
  }
}
