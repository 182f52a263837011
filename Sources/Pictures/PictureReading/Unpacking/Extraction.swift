import Base
import Imaging
import Messages
import RPC
import SiteMessages

/// The daemon's side of unpacking one archive. It checks all that the reader sends, and blocks.
struct Extraction {
  struct Outcome {
    let files: [ArchiveListing.File]
    let contents: Scratch
    /// Whether the input was one gzip file, so that libarchive has not seen it.
    var usedOnlyZlib = false
  }

  private let archive: Scratch
  private let process: ReaderProcess
  private let limits: Unpacker.Limits
  private let allowedBytes: Int

  /// The length of a file's start that suffices to recognize each format.
  private static let startBytes = 64 << 10
  /// The signatures of gzip, bzip2, xz and Zstandard.
  private static let compressionMarks: [[UInt8]] = [
    [0x1F, 0x8B], Array("BZh".utf8), [0xFD, 0x37, 0x7A, 0x58], [0x28, 0xB5, 0x2F, 0xFD],
  ]
  private static let plainEndings = [".gz": "", ".bz2": "", ".xz": "", ".zst": "", ".tgz": ".tar"]
  private static let damagedFile = RPCError(
    .unreadableArchive, "the compressed file is damaged or cut off")

  init(of archive: Scratch, by process: ReaderProcess, limits: Unpacker.Limits) {
    self.archive = archive
    self.process = process
    self.limits = limits
    allowedBytes = min(limits.totalBytes, limits.freeBytes + limits.ratio * archive.count)
  }

  func run(name: String) throws -> Outcome {
    process.beginFile(allowing: limits.seconds + Double(archive.count >> 18))
    guard try isCompressed(0..<archive.count, of: archive) else { return try extract(archive) }
    let plain = archive.another()
    let range = try decompress(0..<archive.count, of: archive, into: plain).get()
    let path = Self.plainName(name.lastPathPart)
    let start = try plain.read(range.prefix(Self.startBytes))
    let isArchive =
      path.lowercased().hasSuffix(".tar") || start.dropFirst(257).starts(with: "ustar".utf8)
    if isArchive { return try extract(plain) }
    let file = ArchiveListing.File(path: path.isEmpty ? "file" : path, range: .success(range))
    return Outcome(
      files: [file], contents: plain, usedOnlyZlib: try archive.read(0..<2) == [0x1F, 0x8B])
  }

  private func extract(_ input: Scratch) throws
    -> Outcome
  {
    let contents = input.another()
    var listing = ArchiveListing(limits: limits)
    var start = 0
    let isComplete = try perform(decompresses: false, 0..<input.count, of: input, into: contents) {
      try listing.add($0, range: start..<contents.count)
      start = contents.count
    }
    guard isComplete else {
      throw RPCError(
        .unreadableArchive,
        "the archive is damaged, cut off or encrypted, or is no ZIP, tar, ISO 9660 or 7-Zip file")
    }
    var files = listing.files()
    for index in files.indices {
      guard case .success(let range) = files[index].range, try isCompressed(range, of: contents)
      else { continue }
      files[index].range = try decompress(range, of: contents, into: contents)
      if case .success = files[index].range {
        files[index].path = Self.plainName(files[index].path)
      }
    }
    return Outcome(files: files, contents: contents)
  }

  /// Whether a file must be decompressed. A compressed NIfTI file is not; it is stored as it is.
  private func isCompressed(_ range: Range<Int>, of input: Scratch) throws -> Bool {
    let start = try input.read(range.prefix(Self.startBytes))
    return Self.compressionMarks.contains { start.starts(with: $0) }
      && ImageFormat.sniffed(from: start) == nil
  }

  private func decompress(_ range: Range<Int>, of input: Scratch, into output: Scratch) throws
    -> Result<Range<Int>, RPCError>
  {
    let start = output.count
    let isComplete = try perform(decompresses: true, range, of: input, into: output) { _ in
      throw ReaderSocket.Failure.malformed
    }
    return isComplete ? .success(start..<output.count) : .failure(Self.damagedFile)
  }

  /// Serves one job of the reader, and returns whether it has succeeded.
  private func perform(
    decompresses: Bool, _ range: Range<Int>, of input: Scratch, into output: Scratch,
    endOfEntry: (UnpackEvent) throws -> Void
  ) throws -> Bool {
    let socket = process.socket
    let job = UnpackJob(inputBytes: UInt64(range.count), decompresses: decompresses)
    try socket.send(ReaderRequest(unpack: job))
    while true {
      try process.checkLimits()
      let (event, bulk): (UnpackEvent, [UInt8]) = try socket.receive(
        maximumBulkBytes: UnpackChannel.pieceBytes)
      switch event.step {
      case .read:
        guard event.offset < range.count else { throw ReaderSocket.Failure.malformed }
        let piece = range.dropFirst(Int(event.offset)).prefix(UnpackChannel.pieceBytes)
        try socket.send(Empty(), bulk: input.read(piece))
      case .content:
        guard output.count + bulk.count <= allowedBytes else {
          throw RPCError(
            .archiveTooLarge,
            "\(archive.count) bytes unpack to more than \(allowedBytes >> 20) MiB")
        }
        try output.append(bulk)
      case .finished: return true
      case .failed: return false
      default: try endOfEntry(event)
      }
    }
  }

  private static func plainName(_ name: String) -> String {
    for (ending, plain) in plainEndings where name.lowercased().hasSuffix(ending) {
      return name.dropLast(ending.count) + plain
    }
    return name
  }
}
