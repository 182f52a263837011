import Dicom
import Imaging
import Messages
import RPC
import Similarity
import SiteMessages

/// The result of a confined reader's job on a file. The daemon checks all its values, because a
/// malicious file may have taken control of the reader process.
public struct Reading: Sendable {
  /// One decoded frame of a file, with what the job has computed from it.
  public struct Picture: Sendable {
    public fileprivate(set) var frame: UInt32
    /// The size of the picture after its pixels were made square.
    public let size: (width: Int, height: Int)
    public let storedSize: (width: UInt32, height: UInt32)
    public let bitsPerSample: UInt8
    public let exclusion: Exclusion?
    /// What a search with this picture does not compare, or only presumes.
    public let queryRemarks: [PictureRemark]
    /// The picture's hash code and descriptor. It is nil if the ``ReadJob`` has no hash network. It
    /// is also nil for a frame that is excluded from searches, if the job decodes the frames to
    /// index (`FrameChoice.indexed`).
    public fileprivate(set) var description: PictureDescription?
    /// The picture as the encoder's input, in the shape [3][side][side]. Empty unless the job has
    /// asked for it.
    public fileprivate(set) var encoderInput: [UInt8] = []
    /// The encoder's input for the picture as people see it, so that a drawn box fits it. It is nil
    /// if it equals ``encoderInput``, or if the job has not asked for it.
    public fileprivate(set) var shownInput: [UInt8]?
  }

  /// The frames that could be decoded, in ascending order.
  public private(set) var pictures: [Picture] = []
  /// The reason why the file or one of its frames cannot be decoded, or nil. Invariant: it is not
  /// nil if the job has asked for pictures and ``pictures`` is empty.
  public private(set) var failure: Unreadable?
  /// The number of frames in the file, or 0 if it is not known.
  public private(set) var frameCount: UInt32 = 0
  /// The reason in the file's header why searches must not return its pictures, or nil.
  public private(set) var exclusion: Exclusion?
  /// A digest of the pixels of all frames, under the key that was given to ``ReadJob/keyed(by:)``.
  /// It is nil unless all frames of a DICOM file were decoded.
  public private(set) var pixelDigest: [UInt8]?
  public private(set) var preview: ShownImage?
  /// What a viewer needs to display ``preview``: the range of values to show (the window), the
  /// slope and intercept of the values, the directions in the patient, and the physical size. All
  /// its numbers are finite.
  public private(set) var display = FrameDisplay()
  /// The distance between neighbouring frames, or 0 if it is not known.
  public private(set) var frameSpacingMicrometres: UInt32 = 0
  /// Whether the file is cut off, violates its format, or crashes the decoder.
  public private(set) var isDamaged = false
  /// The text of a PDF file, or of the one that a DICOM file encapsulates, if it could be opened.
  public private(set) var document: PDFText?
  /// The decompressed pixel values of the requested DICOM frames, if the job was made with
  /// ``ReadJob/init(samplesOf:sizeBytes:keepsYBR:)``. Such a job has no other result. A job that
  /// paints returns its file here. For all other jobs the array is empty.
  public private(set) var samples: [UInt8] = []
  /// The encoder's output, which is the only result of a job for the encoder.
  private(set) var tokens: [Float] = []

  public init(_ failure: Unreadable) {
    self.failure = failure
    isDamaged = failure == .crashed
  }

  init(ofUnknown file: [UInt8]) {
    failure =
      file.isEmpty
      ? .damaged("\(ImageError.empty)") : .noPicture("\(ImageError.unrecognisedFormat)")
  }

  /// Runs a job frame by frame and merges the results, for a file that is too large for a reader.
  ///
  /// - Parameters:
  ///   - count: the number of frames in the file.
  ///   - read: a function that gets the index of a frame and a job. It runs that job on an excerpt
  ///     of the file: the header with the pixels of that frame only.
  public init(
    of job: ReadJob, frameCount count: Int, read: (Int, ReadJob) async throws -> Reading
  ) async throws {
    let isIndexed = job.request.choice == .indexed
    let listed = job.request.choice == .middle ? [count / 2] : job.request.frames.map { Int($0) }
    for frame in isIndexed ? PictureReader.indexed(of: count) : listed {
      let one = try await read(frame, job.excerpt(ofFrame: frame))
      let earlier = (pictures: pictures, failure: failure, isDamaged: isDamaged)
      if pictures.isEmpty { self = one }
      isDamaged = earlier.isDamaged || one.isDamaged
      pictures = earlier.pictures + one.pictures
      failure = earlier.failure ?? one.failure
      if isIndexed, exclusion != nil { break }
      // Each further frame could take as long.
      if case .tooSlow = one.failure { break }
    }
    for at in pictures.indices where isIndexed && pictures[at].exclusion != nil {
      pictures[at].description = nil
    }
    frameCount = UInt32(clamping: count)
    if pictures.isEmpty, failure == nil { failure = .crashed }
  }

  /// The first decoded picture of the file. Throws the reading's failure if there is none.
  public var picture: Picture {
    get throws(Unreadable) {
      guard let first = pictures.first else { throw failure ?? .crashed }
      return first
    }
  }

  init(_ reply: ReaderReply, bulk: [UInt8], of job: ReadJob) throws {
    if job.encoder != nil {
      try require(bulk.count == job.maximumBulkBytes)
      tokens = bulk.withUnsafeBytes { Array($0.bindMemory(to: Float.self)) }
      return
    }
    if job.request.choice == .samples, reply.failure.isEmpty {
      try require(bulk.count == job.maximumBulkBytes || job.request.pixels != nil)
      samples = bulk
      return
    }
    let request = job.request
    let indices = reply.frames.map(\.index)
    try require(indices.count <= job.maximumFrames && Set(indices).sorted() == indices)
    try require(
      indices.allSatisfy {
        request.frames.isEmpty ? $0 < reply.frameCount : request.frames.contains($0)
      })
    try require([0, 32].contains(reply.pixelDigest.count))
    pictures = try reply.frames.map { try Picture($0, of: job) }
    var rest = bulk[...]
    try require(rest.count >= pictures.count * job.encoderInputBytes)
    for at in pictures.indices {
      pictures[at].encoderInput = Array(rest.prefix(job.encoderInputBytes))
      rest.removeFirst(job.encoderInputBytes)
    }
    frameCount = reply.frameCount
    frameSpacingMicrometres = reply.frameSpacingMicrometres
    exclusion = Exclusion(rawValue: reply.exclusion)
    pixelDigest = reply.pixelDigest.isEmpty ? nil : reply.pixelDigest
    if !reply.failure.isEmpty {
      failure = reply.hasNoPicture ? .noPicture(reply.failureText) : .damaged(reply.failureText)
    }
    isDamaged = reply.isDamaged
    if !reply.documentText.isEmpty || reply.isDocumentPartial || reply.isDocumentDraft {
      document = PDFText(
        text: reply.documentText, isPartial: reply.isDocumentPartial, isDraft: reply.isDocumentDraft
      )
    }
    if request.choice == .document { return }
    try require(failure != nil || !pictures.isEmpty)
    if request.previewSide > 0, !pictures.isEmpty {
      preview = try ShownImage(reply.preview ?? ReaderPreview(), &rest, side: request.previewSide)
      display = (reply.preview?.display ?? FrameDisplay()).checked
    }
    if rest.isEmpty { return }
    try require(rest.count == pictures.count * job.shownInputBytes)
    for at in pictures.indices {
      let shown = Array(rest.dropFirst(at * job.shownInputBytes).prefix(job.shownInputBytes))
      if shown != pictures[at].encoderInput { pictures[at].shownInput = shown }
    }
  }
}

/// The error that a file's pictures cannot be read. Another attempt would end in the same way.
public enum Unreadable: Error, Equatable, Sendable, CustomStringConvertible {
  case noPicture(String)
  /// The decoder has refused the file.
  case damaged(String)
  case crashed
  case tooSlow(seconds: Int)

  public var description: String {
    switch self {
    case .noPicture(let text), .damaged(let text): text
    case .crashed: "the file crashes the decoder, or exceeds its memory limit"
    case .tooSlow(let seconds): "decoding the file takes more than \(seconds) s of processor time"
    }
  }
}

extension Unreadable: RPCErrorConvertible {
  public var rpcError: RPCError {
    let text = "this file cannot be stored or searched: \(self)"
    if case .noPicture = self { return RPCError(.noPicture, text) }
    return RPCError(.undecodablePicture, "\(text); export it again, best without compression")
  }
}

extension ReaderReply {
  /// The reply's failure as a short and printable text, for messages and logs.
  var failureText: String {
    String(
      decoding: failure.utf8.prefix(200).map { (32..<127).contains($0) ? $0 : 63 }, as: UTF8.self)
  }
}

extension Reading.Picture {
  fileprivate init(_ given: ReaderFrame, of job: ReadJob) throws {
    try require([given.width, given.height].allSatisfy { (1...1 << 20).contains($0) })
    try require(max(given.storedWidth, given.storedHeight) <= UInt16.max)
    frame = given.index
    bitsPerSample = given.isDeep ? 16 : 8
    size = (Int(given.width), Int(given.height))
    storedSize = (given.storedWidth, given.storedHeight)
    exclusion = Exclusion(rawValue: given.exclusion)
    queryRemarks = [.onlyNoise, .middleTile, .takenForCt].filter(given.remarks.contains)
    guard let model = job.model, job.request.choice != .indexed || exclusion == nil else { return }
    try require(given.canvas.count == PictureReader.canvasBytes)
    try require(given.outputs.count == model.codeBits)
    description = model.description(
      canvas: GrayImage(canvasBytes: given.canvas),
      outputs: given.outputs.map(Float.init(bitPattern:)), isNearlyConstant: given.isNearlyConstant)
  }
}

extension ShownImage {
  /// Takes a preview from the start of `bulk`.
  fileprivate init(_ preview: ReaderPreview, _ bulk: inout ArraySlice<UInt8>, side: UInt32) throws {
    try require([preview.width, preview.height].allSatisfy { (1...side).contains($0) })
    let width = Int(preview.width)
    let height = Int(preview.height)
    let channels = preview.isColour ? 3 : 1
    let mask = preview.isDeep ? UInt16.max : 255
    let bytes = Array(bulk.prefix(2 * width * height * channels))
    try require(bytes.count == 2 * width * height * channels)
    bulk.removeFirst(bytes.count)
    self.init(
      width: width, height: height, channels: channels, bitsPerSample: preview.isDeep ? 16 : 8,
      samples: bytes.withUnsafeBytes { $0.bindMemory(to: UInt16.self).map { $0 & mask } })
  }
}

private func require(_ condition: Bool) throws {
  if !condition { throw ReaderSocket.Failure.malformed }
}
