import Base
import Dicom
import ImageCipher
import PictureReading
import RPC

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

  /// A DICOM file that has this frame, and its index there. Nil if a large file lacks it.
  public func excerpt(ofFrame index: Int) async throws -> (file: [UInt8], index: Int)? {
    switch self {
    case .whole(let bytes): return (bytes, index)
    case .large(let file):
      guard
        let excerpt = try await file.withFrames({
          try await $0.excerpt(ofFrame: index, read: file.bytes)
        }) ?? nil,
        let object = try? DicomObject(excerpt).withOneFrame
      else { return nil }
      return (object.dataSet.file(transferSyntax: object.transferSyntax), 0)
    }
  }

  /// The digest of a large file is verified only before its last piece.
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
      try await file.reading(job) {
        try await read($0, $1, for: caller, inBackground: inBackground)
      }
    }
  }
}

/// Returns a part of an encrypted file, which is not empty.
public typealias SealedSource = @Sendable (Range<Int>) -> BulkReader

/// A file that is too large for memory. Its stripes are read and decrypted when they are needed.
public struct LargeFile: Sendable {
  /// Where its stripes and frames are. Keeping it saves reading that again.
  public struct Outline: Sendable {
    fileprivate var offsets: [Int] = []
    fileprivate var frames: FrameLocator??
  }

  /// What a daemon counts for the work on such a file.
  public static let memoryBytes = 32 << 20
  private static let keptStripes = 4

  let cipher: StripeCipher
  let sealedBytes: Int
  /// The SHA-256 of the file.
  let digest: [UInt8]
  let source: SealedSource
  public let outline = Locked(Outline())
  /// The newest last.
  private let recent = Locked<[(number: Int, bytes: [UInt8])]>([])

  init(cipher: StripeCipher, sealedBytes: Int, digest: [UInt8], source: @escaping SealedSource) {
    (self.cipher, self.sealedBytes, self.digest, self.source) = (
      cipher, sealedBytes, digest, source
    )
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

  /// Sends the reader one frame at a time.
  func reading(_ job: ReadJob, by read: ([UInt8], ReadJob) async throws -> Reading) async throws
    -> Reading
  {
    try await withFrames { frames in
      try await Reading(of: job, frameCount: frames.frameCount) { frame, job in
        guard let excerpt = try await frames.excerpt(ofFrame: frame, read: bytes) else {
          return Reading(.damaged("frame \(frame + 1) is missing or too large"))
        }
        return try await read(excerpt, job)
      }
    } ?? Reading(.noPicture("a file of this size is searched only if it has complete DICOM frames"))
  }

  /// Nil if the file has no frames that can be read one by one.
  fileprivate func withFrames<Value>(_ body: (inout FrameLocator) async throws -> Value)
    async throws -> Value?
  {
    var known = outline.withLock { $0.frames }
    if known == nil {
      known = .some(try await FrameLocator(fileBytes: cipher.fileBytes, read: bytes))
    }
    defer { outline.withLock { $0.frames = known } }
    guard var frames = known ?? nil else { return nil }
    defer { known = frames }
    return try await body(&frames)
  }

  /// - Parameter range: within the file.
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
    if stripes.isEmpty { return }
    let offsets = try await offsets()
    let reader = source(offsets[stripes.lowerBound]..<offsets[stripes.upperBound])
    for number in stripes {
      let sealed = try await reader.next(offsets[number + 1] - offsets[number])
      let bytes = try await compute { [cipher] in
        do throws(ImageCipherError) { return try cipher.open(sealed, stripe: number) } catch {
          throw PipelineError(error)
        }
      }
      try await take(number, bytes)
    }
  }

  private func offsets() async throws -> [Int] {
    if case let known = outline.withLock({ $0.offsets }), !known.isEmpty { return known }
    guard cipher.tableBytes < sealedBytes else { throw PipelineError(.wrongTable) }
    let table = try await source(0..<cipher.tableBytes).next(cipher.tableBytes)
    do throws(ImageCipherError) {
      let offsets = try cipher.offsets(table: table, sealedBytes: sealedBytes)
      outline.withLock { $0.offsets = offsets }
      return offsets
    } catch { throw PipelineError(error) }
  }
}

extension PipelineError {
  init(_ error: ImageCipherError) {
    self = error == .sealBroken ? .sealBroken("the encrypted file") : .malformedRecord("\(error)")
  }
}
