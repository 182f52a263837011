import Base
import ImagePipeline
import Imaging
import Messages
import PictureReading
import RPC
import SiteMessages
import UserCore

/// Answers `GetFrame`.
struct FrameService: Sendable {
  private let resources: UserResources
  /// Limits the frames that are decoded, but not yet counted in `framesInMemory`.
  private let decoding: AdmissionGate
  /// Limits the decoded frames that are being sent.
  private let framesInMemory = AdmissionGate(
    name: "frames in memory", places: 256, bytes: 512 << 20, queueLimit: 256)

  private static let sides: ClosedRange<UInt32> = 16...4096
  fileprivate static let largestThumbnail: UInt32 = 511
  /// The side of the thumbnails that the page and DICOMweb ask for.
  private static let usualThumbnail: UInt32 = 256
  private static let jpegQuality = 82

  init(_ resources: UserResources) {
    let limits = resources.limits
    self.resources = resources
    decoding = AdmissionGate(
      name: "frames", places: 2 * limits.workers, bytes: limits.memoryBytes,
      queueLimit: limits.queueLimit)
  }

  func serve(
    _ request: GetFrameRequest, _ call: ServerCall<GetFrameRequest, FrameReply>,
    _ access: CaseAccess
  )
    async throws
  {
    let context = call.context
    guard Self.sides.contains(request.side) else {
      throw RPCError(
        .invalidArgument, "the side must be \(Self.sides.lowerBound) to \(Self.sides.upperBound)")
    }
    let frame: Frame
    switch request.picture {
    case .queryID(let id):
      frame = try await access.withKeptQuery(id) { file in
        try await render(request, context) {
          try await resources.readers.read(file, $0, for: context.caller)
        }
      }
    case .id(let id):
      // A wider id would need the researchers' index, which a reader's call does not keep current.
      guard request.purpose != .research || Subject(id)?.level == .file else {
        throw RPCError(.invalidArgument, "a frame for research needs the id of a file")
      }
      frame = try await stored(id, request, access)
    case nil: throw RPCError(.invalidArgument, "name an id or a kept query")
    }
    defer { frame.memory?.leave() }
    try await call.send(frame.header)
    try await call.send(bulk: frame.bytes)
  }

  /// Renders the usual thumbnail of a file into the cache, unless it is there.
  func prepareThumbnail(of id: FileID, _ access: CaseAccess) async throws {
    try await stored(id.bytes, GetFrameRequest(side: Self.usualThumbnail), access).memory?.leave()
  }

  /// Renders a frame of a stored file, or takes its thumbnail from the cache.
  private func stored(_ subject: [UInt8], _ request: GetFrameRequest, _ access: CaseAccess)
    async throws -> Frame
  {
    let isThumbnail = request.isThumbnail
    let context = access.context
    let id = try await CatalogueView.file(standingFor: subject, access)
    context.audit(files: [id.bytes])
    let look = request.isRaw ? "raw" : "shown"
    let format = request.asPng ? "png" : "\(request.quality)"
    let part = "\(request.frameNumber)-\(request.side)-\(format)-\(look)"
    if isThumbnail, let frame = try await access.cachedPart(part, of: id).flatMap(Frame.init) {
      return frame
    }
    // The middle frame can be found only in the whole file.
    let isListed = request.frameNumber > 0
    return try await access.withFrames(of: id, onlyFrames: isListed) { opened in
      let (file, frames) = opened
      let frame = try await render(request, context) { job in
        guard let frames, isListed else {
          return try await resources.readers.read(file.content, job, for: context.caller)
        }
        return try await resources.readers.read(frames, job, for: context.caller)
      }
      if isThumbnail { await access.keep(frame.encoded, as: part, of: file) }
      return frame
    }
  }

  private func render(
    _ request: GetFrameRequest, _ context: CallContext, _ read: (ReadJob) async throws -> Reading
  ) async throws -> Frame {
    let place = try await decoding.enter(for: context.caller)
    defer { place.leave() }
    let reading = try await read(ReadJob(request))
    if request.frameNumber > reading.frameCount, reading.frameCount > 0 {
      throw RPCError(.noSuchFrame, "the file has no frame \(request.frameNumber)")
    }
    let picture = try reading.picture
    guard let image = reading.preview else { throw Unreadable.crashed }
    // A frame can be much larger than its file.
    let memory = try await framesInMemory.enter(
      sizeBytes: 4 * image.samples.count, for: context.caller)
    place.leave()
    let bytes = try await compute {
      guard request.withValues else { return Self.file(of: image, request) }
      return image.bitsPerSample == 8
        ? image.eightBitSamples : image.samples.withUnsafeBytes { [UInt8]($0) }
    }
    let header = FrameReply(
      sizeBytes: UInt64(bytes.count), width: UInt32(image.width), height: UInt32(image.height),
      channels: UInt32(image.channels),
      bits: request.withValues ? UInt32(image.bitsPerSample) : 8,
      displayWidth: UInt32(picture.size.width), displayHeight: UInt32(picture.size.height),
      frameNumber: picture.frame + 1, frames: reading.frameCount, display: reading.display)
    return Frame(header: header, bytes: bytes, memory: memory)
  }

  private static func file(of image: ShownImage, _ request: GetFrameRequest) -> [UInt8] {
    guard request.asPng else {
      let quality = request.quality == 0 ? jpegQuality : min(100, Int(request.quality))
      return JpegEncoder.encode(image, quality: quality)
    }
    guard image.channels == 1 else {
      return PngEncoder.encode(rgb: image.eightBitSamples, width: image.width, height: image.height)
    }
    return PngEncoder.encode(
      GrayImage(
        width: image.width, height: image.height, bitsPerSample: 8,
        samples: image.eightBitSamples.map(UInt16.init)))
  }
}

extension GetFrameRequest {
  fileprivate var isThumbnail: Bool {
    !withValues && windowWidth == 0 && side <= FrameService.largestThumbnail
  }

  var terms: AccessTerms { AccessTerms(purpose: purpose, use: isThumbnail ? .glance : .viewer) }
}

private struct Frame: Sendable {
  let header: FrameReply
  let bytes: [UInt8]
  var memory: AdmissionPass?
}

extension Frame {
  /// The frame as the cache keeps it: the length of the header in four bytes, the header and the
  /// picture.
  var encoded: [UInt8] {
    var all: [UInt8] = []
    all.append(bigEndian: UInt32(header.encodedByteCount))
    return all + header.encoded() + bytes
  }

  init?(decoding all: [UInt8]) {
    guard let count = UInt32(bigEndian: all, at: 0).map(Int.init),
      let header = try? FrameReply(decoding: Array(all.dropFirst(4).prefix(count)))
    else { return nil }
    self.init(header: header, bytes: Array(all.dropFirst(4 + count)))
  }
}
