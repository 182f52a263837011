import Base
import Dicom
import PictureReading
import RPC

/// Reads the frames of a DICOM file one at a time. Reading one frame takes no more work in a file
/// with many frames.
public struct SingleFrames: Sendable {
  let fileBytes: Int
  /// The positions of the frames. The outer nil means that the file has not been read yet, the
  /// inner one that it has no separate frames.
  let locator: Locked<FrameLocator??>
  let read: Read

  /// A function that returns a range of a file's bytes.
  public typealias Read = @Sendable (Range<Int>) async throws -> [UInt8]

  /// Creates the frames of a file that `read` returns in ranges. `outline` keeps their positions.
  public init(fileBytes: Int, outline: LargeFile.Outline, read: @escaping Read) {
    self.fileBytes = fileBytes
    locator = outline.frames
    self.read = read
  }

  /// Reads the file's header, and returns whether its frames can be read one by one.
  public func areSeparate() async throws -> Bool { try await withFrames { _ in true } ?? false }

  /// Returns a DICOM file that has only the frame with this index, from 0, or nil if the frame
  /// cannot be extracted.
  public func file(ofFrame index: Int) async throws -> [UInt8]? {
    try await withFrames { try await $0.file(ofFrame: index, read: read) } ?? nil
  }

  fileprivate func withFrames<Value>(_ body: (inout FrameLocator) async throws -> Value)
    async throws -> Value?
  {
    var known = locator.withLock { $0 }
    if known == nil { known = .some(try await FrameLocator(fileBytes: fileBytes, read: read)) }
    defer { locator.withLock { $0 = known } }
    guard var frames = known ?? nil else { return nil }
    defer { known = frames }
    return try await body(&frames)
  }
}

extension SingleFrames {
  /// Locates all frames of a DICOM file in memory. Returns nil unless they can be read one by one.
  public init?(_ file: [UInt8]) async throws {
    self.init(fileBytes: file.count, outline: LargeFile.Outline()) {
      Array(file[$0.clamped(to: file.indices)])
    }
    let last = try await computeStream { [self] in
      try await withFrames { try await $0.file(ofFrame: $0.frameCount - 1, read: read) } ?? nil
    }
    if last == nil { return nil }
  }
}

extension ReaderPool {
  /// Decodes and analyses frames of a DICOM file as `job` asks, and returns the result. The frames
  /// are sent one at a time to a confined reader, a sandboxed process that decodes files.
  ///
  /// `caller` is the member against whose share of the readers the work counts, or nil for the
  /// daemon's own work. With `inBackground`, a reader process of low priority does the work.
  public func read(
    _ source: SingleFrames, _ job: ReadJob, for caller: Identity?, inBackground: Bool = false
  ) async throws -> Reading {
    try await source.withFrames { frames in
      try await Reading(of: job, frameCount: frames.frameCount) { frame, job in
        guard let excerpt = try await frames.excerpt(ofFrame: frame, read: source.read) else {
          return Reading(.damaged("frame \(frame + 1) is missing or too large"))
        }
        return try await read(excerpt, job, for: caller, inBackground: inBackground)
      }
    } ?? Reading(.noPicture("a file of this size is searched only if it has complete DICOM frames"))
  }
}
