import Base
import Cases
import Dicom
import ImageCipher
import Messages
import PictureReading
import RPC
import SiteMessages

/// A decrypted file.
public enum PlainFile: Sendable {
  case whole([UInt8])
  case large(LargeFile)

  public var byteCount: Int {
    switch self {
    case .whole(let bytes): bytes.count
    case .large(let file): file.cipher.fileBytes
    }
  }

  /// Calls `take` with the file's bytes, piece by piece and in order. The SHA-256 of a large file
  /// can be checked only at its end. If it is wrong, this throws instead of passing on the last
  /// piece.
  public func forEachPiece(_ take: ([UInt8]) async throws -> Void) async throws {
    switch self {
    case .whole(let bytes): try await take(bytes)
    case .large(let file): try await file.forEachStripe(take)
    }
  }
}

extension ReaderPool {
  public func read(
    _ file: PlainFile, _ job: ReadJob, for caller: Identity?, inBackground: Bool = false
  ) async throws -> Reading {
    switch file {
    case .whole(let bytes): try await read(bytes, job, for: caller, inBackground: inBackground)
    case .large(let file):
      try await read(file.frames, job, for: caller, inBackground: inBackground)
    }
  }
}

/// A function that returns a reader for a range of an encrypted file's bytes. The range must not be
/// empty.
public typealias SealedSource = @Sendable (Range<Int>) -> BulkReader

/// A place that keeps the decrypted stripes of one file, by their numbers.
public protocol StripeStore: Sendable {
  func has(_ stripe: Int) -> Bool
  /// Returns a stripe as it was written, or nil if it is lost.
  func read(_ stripe: Int) async -> [UInt8]?
  func write(_ bytes: [UInt8], as stripe: Int) async
}

/// A file that is too large for memory. Its stripes are read and decrypted when they are needed.
public struct LargeFile: Sendable {
  /// The offsets of a large file's stripes and frames, as far as they are known. Keeping the
  /// outline saves reading them again.
  public struct Outline: Sendable {
    fileprivate let offsets = Locked<[Int]>([])
    let frames = Locked<FrameLocator??>(nil)

    public init() {}
  }

  /// The memory that a daemon reserves for reading a large file in parts.
  public static let memoryBytes = 32 << 20
  private static let keptStripes = 4

  let cipher: StripeCipher
  let sealedBytes: Int
  /// The SHA-256 of the file.
  let digest: [UInt8]
  let source: SealedSource
  public var outline = Outline()
  /// The place from which stripes are read first, and which gets those that were decrypted.
  public var store: (any StripeStore)?
  /// The stripes that were read last, the newest last.
  private let recent = Locked<[(number: Int, bytes: [UInt8])]>([])

  init(cipher: StripeCipher, sealedBytes: Int, digest: [UInt8], source: @escaping SealedSource) {
    self.cipher = cipher
    self.sealedBytes = sealedBytes
    self.digest = digest
    self.source = source
  }

  func forEachStripe(_ take: ([UInt8]) async throws -> Void) async throws {
    var hasher = SHA256Hasher()
    try await read(cipher.stripes) { number, bytes in
      hasher.update(bytes)
      let isLast = number == cipher.stripes.last
      guard !isLast || exchange(&hasher, with: SHA256Hasher()).finalize() == digest else {
        throw PipelineError.digestMismatch
      }
      try await take(bytes)
    }
  }

  public var frames: SingleFrames {
    SingleFrames(fileBytes: cipher.fileBytes, outline: outline, read: bytes)
  }

  /// Returns the start of a DICOM file up to its pixels, which lie within `limit` bytes.
  func header(within limit: Int = .max) async throws -> [UInt8] {
    try await Self.header(within: min(limit, cipher.fileBytes), read: bytes)
  }

  /// Does the same for any file that `read` returns in ranges.
  public static func header(within fileBytes: Int, read: SingleFrames.Read) async throws -> [UInt8]
  {
    var header: [UInt8] = []
    var end = StripeCipher.stripeBytes
    while header.count < min(fileBytes, FileMetadata.maximumHeaderBytes) {
      let more = try await read(header.count..<min(end, fileBytes))
      if more.isEmpty { break }
      header += more
      if let count = DicomObject.headerBytes(of: header) { return Array(header.prefix(count)) }
      end *= 4
    }
    return header
  }

  /// Returns the decrypted bytes of a range, which must lie within the file.
  func bytes(_ range: Range<Int>) async throws -> [UInt8] {
    var result: [UInt8] = []
    func add(_ number: Int, _ bytes: [UInt8]) {
      let place = cipher.fileRange(of: number)
      let wanted = place.clamped(to: range)
      result += bytes[(wanted.lowerBound - place.lowerBound)...].prefix(wanted.count)
    }
    let size = StripeCipher.stripeBytes
    var stripes = range.lowerBound / size..<(range.upperBound + size - 1) / size
    while let number = stripes.first,
      let kept = recent.withLock({ $0.first { $0.number == number } })
    {
      add(number, kept.bytes)
      stripes.removeFirst()
    }
    try await read(stripes) { number, bytes in
      add(number, bytes)
      recent.withLock { $0 = $0.suffix(Self.keptStripes - 1) + [(number, bytes)] }
    }
    return result
  }

  private func read(_ stripes: Range<Int>, _ take: (Int, [UInt8]) async throws -> Void) async throws
  {
    var rest = stripes
    while let first = rest.first {
      if let bytes = await store?.read(first) {
        try await take(first, bytes)
        rest.removeFirst()
        continue
      }
      let missing = first..<(rest.dropFirst().first { store?.has($0) == true } ?? rest.upperBound)
      try await fetch(missing, take)
      rest.removeFirst(missing.count)
    }
  }

  private func fetch(_ stripes: Range<Int>, _ take: (Int, [UInt8]) async throws -> Void)
    async throws
  {
    let offsets = try await offsets()
    let reader = source(offsets[stripes.lowerBound]..<offsets[stripes.upperBound])
    for number in stripes {
      let sealed = try await reader.next(offsets[number + 1] - offsets[number])
      let bytes = try await compute { [cipher] in
        do throws(ImageCipherError) { return try cipher.open(sealed, stripe: number) } catch {
          throw PipelineError(error)
        }
      }
      await store?.write(bytes, as: number)
      try await take(number, bytes)
    }
  }

  private func offsets() async throws -> [Int] {
    if case let known = outline.offsets.withLock({ $0 }), !known.isEmpty { return known }
    guard cipher.tableBytes < sealedBytes else { throw PipelineError(.wrongTable) }
    let table = try await source(0..<cipher.tableBytes).next(cipher.tableBytes)
    do throws(ImageCipherError) {
      let offsets = try cipher.offsets(table: table, sealedBytes: sealedBytes)
      outline.offsets.withLock { $0 = offsets }
      return offsets
    } catch { throw PipelineError(error) }
  }
}

extension PipelineError {
  init(_ error: ImageCipherError) {
    self = error == .sealBroken ? .sealBroken("the encrypted file") : .malformedRecord("\(error)")
  }
}
