/// Finds single frames in a DICOM file that is too large for memory (PS3.5 8.1 and A.4).
public struct FrameLocator: Sendable {
  /// A function that returns the given range of the file's bytes.
  public typealias Read = (Range<Int>) async throws -> [UInt8]

  public static let maximumHeaderBytes = 16 << 20
  public static let maximumFrameBytes = 64 << 20
  private static let maximumFragments = 1 << 20
  private static let itemTag: [UInt8] = [0xFE, 0xFF, 0x00, 0xE0]

  /// The functional groups, and the extended tables of offsets and lengths.
  private static let tagsOfEachFrame = [
    DicomTag(0x5200, 0x9230, .sq), DicomTag(0x7FE0, 0x0001, .ob), DicomTag(0x7FE0, 0x0002, .ob),
  ]

  public let frameCount: Int
  /// The file up to the length of the pixel data.
  private let header: [UInt8]
  /// The header of a file with one frame, without the attributes that grow with the number of
  /// frames.
  private var shortHeader: [UInt8] = []
  private let fileBytes: Int
  private let isBigEndian: Bool
  /// The compression of the frames, or nil if they are not compressed.
  private let codec: FrameCodec?
  private let frameBytes: Int
  /// The offset of the first item of each compressed frame, as far as it is known.
  private var starts: [Int] = []
  private var trustsTable = false

  private var pixelOffset: Int { header.count + 4 }

  /// Reads a DICOM file's header and its table of frame offsets. Returns nil if the file has no
  /// frames that can be read one by one.
  ///
  /// - Parameters:
  ///   - fileBytes: the size of the whole file.
  ///   - read: a function that returns a range of the file's bytes.
  public init?(fileBytes: Int, read: Read) async throws {
    var prefix = try await read(0..<min(fileBytes, 64 << 10))
    guard let start = try? DicomObject(prefix: prefix),
      start.transferSyntax != TransferSyntax.deflated
    else { return nil }
    let encoding = Encoding(start.transferSyntax)
    var found: (offset: Int, length: Int)?
    while true {
      var reader = DataSetReader(prefix[start.dataSetOffset...])
      found = (try? reader.skipToPixels(encoding)).map { (reader.rest.startIndex, $0) }
      let end = min(fileBytes, 4 * prefix.count, Self.maximumHeaderBytes)
      if found != nil || end == prefix.count { break }
      prefix += try await read(prefix.count..<end)
    }
    guard let (offset, length) = found else { return nil }
    header = Array(prefix[..<(offset - 4)])
    self.fileBytes = fileBytes
    isBigEndian = encoding.isBigEndian
    guard let set = try? DicomObject(header + [0, 0, 0, 0]).dataSet,
      let stored = StoredPixels(set, statedBytes: length)
    else { return nil }
    frameCount = stored.frames
    frameBytes = Int(clamping: stored.nativeBytes / Int128(stored.frames))
    if length == Encoding.undefinedLength {
      codec = FrameCodec(start.transferSyntax)
      guard codec != nil, frameCount <= Self.maximumFragments,
        let table = try await item(at: offset, read)
      else { return nil }
      try await readOffsets(table.value, set, read)
    } else {
      codec = nil
      // Packed bits and swapped pairs of bytes may straddle two frames.
      guard stored.bitsAllocated % 8 == 0, !isBigEndian || frameBytes % 2 == 0,
        (1...Self.maximumFrameBytes).contains(frameBytes),
        stored.nativeBytes <= min(length, fileBytes - offset)
      else { return nil }
    }
  }

  /// Returns the file's unchanged header followed by the pixels of one frame only, or nil if the
  /// frame is missing or exceeds about ``maximumFrameBytes`` (64 MiB). `index` counts from 0.
  ///
  /// If the file has no table of frame offsets, it reads all compressed frames before this one,
  /// once.
  public mutating func excerpt(ofFrame index: Int, read: Read) async throws -> [UInt8]? {
    try await pixels(ofFrame: index, after: header, read)
  }

  /// Returns a valid DICOM file that has only the frame with this index, from 0, and no per-frame
  /// functional groups. Returns nil if the frame is missing or exceeds about ``maximumFrameBytes``
  /// (64 MiB).
  public mutating func file(ofFrame index: Int, read: Read) async throws -> [UInt8]? {
    if shortHeader.isEmpty {
      guard let object = try? DicomObject(header + [0, 0, 0, 0]) else { return nil }
      var set = object.withOneFrame.dataSet
      for tag in Self.tagsOfEachFrame { set[tag] = nil }
      shortHeader = set.file(transferSyntax: object.transferSyntax).dropLast(4)
    }
    return try await pixels(ofFrame: index, after: shortHeader, read)
  }

  private mutating func pixels(ofFrame index: Int, after header: [UInt8], _ read: Read) async throws
    -> [UInt8]?
  {
    guard (0..<frameCount).contains(index) else { return nil }
    var file = header
    if codec == nil {
      let start = pixelOffset + index * frameBytes
      file.append(frameBytes, width: 4, bigEndian: isBigEndian)
      return file + (try await read(start..<start + frameBytes))
    }
    guard let items = try await items(ofFrame: index, read) else { return nil }
    file += [0xFF, 0xFF, 0xFF, 0xFF] + Self.itemTag + [0, 0, 0, 0]
    return file + (try await read(items)) + [0xFE, 0xFF, 0xDD, 0xE0, 0, 0, 0, 0]
  }

  /// Takes the extended or the basic table, if it has an ascending offset for each frame.
  private mutating func readOffsets(_ basic: Range<Int>, _ set: DataSet, _ read: Read) async throws
  {
    var table = set.bytes(DicomTag(0x7FE0, 0x0001, .ob)) ?? []
    var width = 8
    if basic.count == 4 * frameCount {
      table = try await read(basic)[...]
      width = 4
    }
    starts = [basic.upperBound]
    guard table.count == width * frameCount else { return }
    let offsets = stride(from: table.startIndex, to: table.endIndex, by: width).map {
      table[$0...].prefix(min(width, 6)).reversed().reduce(0) { $0 << 8 | Int($1) }
    }
    guard offsets[0] == 0, zip(offsets, offsets.dropFirst()).allSatisfy({ $0 < $1 }) else { return }
    starts = offsets.map { basic.upperBound + $0 }
    trustsTable = true
  }

  private mutating func items(ofFrame index: Int, _ read: Read) async throws -> Range<Int>? {
    if trustsTable {
      let items = try await frame(at: starts[index], read)
      if let items, index + 1 == frameCount || items.upperBound == starts[index + 1] {
        return items
      }
      starts = [starts[0]]
      trustsTable = false
    }
    while starts.count <= index {
      guard let items = try await frame(at: starts[starts.count - 1], read) else { return nil }
      starts.append(items.upperBound)
    }
    return try await frame(at: starts[index], read)
  }

  /// The items from here to the next frame, by the rules of ``StoredPixels/fragments(_:)``.
  private func frame(at start: Int, _ read: Read) async throws -> Range<Int>? {
    var end = start
    for _ in 0..<Self.maximumFragments where end - start <= Self.maximumFrameBytes {
      try Task.checkCancellation()
      guard let item = try await item(at: end, read) else { return end > start ? start..<end : nil }
      if end > start, frameCount > 1, codec == .runLength || item.startsFrame { return start..<end }
      end = item.value.upperBound
    }
    return nil
  }

  private func item(at offset: Int, _ read: Read) async throws
    -> (value: Range<Int>, startsFrame: Bool)?
  {
    guard offset + 8 <= fileBytes else { return nil }
    let bytes = try await read(offset..<min(fileBytes, offset + 16))
    let end = offset + 8 + bytes[4..<8].unsigned(bigEndian: false)
    guard bytes.starts(with: Self.itemTag), end <= fileBytes else { return nil }
    return (offset + 8..<end, bytes[8...].startsCodeStream)
  }
}
