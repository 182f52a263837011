import Base
import Dicom
import DicomWeb
import HTTP
import Messages
import RPC
import SiteClient
import SiteMessages

/// WADO-RS for frames (PS3.18, section 10.4.1.1.6).
struct PixelRetrieval {
  let context: RequestContext

  static let octets = "application/octet-stream"
  private static let maximumFrames = 1000
  private static let maximumStoredFrames: UInt32 = 1 << 20

  /// Parses a list of frame numbers. Throws 400 if it is malformed, and 404 if the instance lacks
  /// one of the frames.
  static func numbers(_ list: String, of instance: Instance) throws(Problem) -> [UInt32] {
    let numbers = list.split(separator: ",", omittingEmptySubsequences: false).map {
      UInt32($0) ?? 0
    }
    guard !numbers.contains(0), numbers.count <= maximumFrames else {
      throw Problem(
        400, "Frame numbers begin with 1, as in frames/1,2,3.",
        advice: "Name at most \(maximumFrames) frames.")
    }
    guard instance.metadata.damage.isEmpty || instance.metadata.frames > 0 else {
      throw Problem(404, "The instance is damaged: \(instance.metadata.damage).")
    }
    if let number = numbers.first(where: { $0 > instance.metadata.frames }) {
      throw Problem(404, "The instance has no frame \(number); it has \(instance.metadata.frames).")
    }
    return numbers
  }

  func frames() async throws -> HTTPResponse {
    _ = try context.supportedParameters(["accept"])
    let uids = Array(context.names.prefix(3))
    // Use the remembered id: a viewer asks for one frame after the other, and each then takes only
    // one call.
    if let hint = context.web.instances.withLock({ $0.hint(for: uids) }),
      let number = UInt32(context.names[3]), number > 0
    {
      do { return try await frames([number], of: hint, uids) } catch
        where [404, 406].contains(Problem(error).status)
      {
        // Ask the catalogue below, which has the present copy or gives a better message.
      }
    }
    let instance = try await Resource(context: context).instance()
    return try await frames(Self.numbers(context.names[3], of: instance), of: instance)
  }

  private func frames(_ numbers: [UInt32], of instance: Instance) async throws -> HTTPResponse {
    try await frames(numbers, of: (instance.id, instance.dicom.transferSyntax), instance.uids)
  }

  private func frames(_ numbers: [UInt32], of file: RecentInstances.Hint, _ uids: [String])
    async throws -> HTTPResponse
  {
    let (type, uncompressed) = try choice(for: file.transferSyntax)
    let request = GetPixelsRequest(
      fileID: file.id.bytes, frameNumbers: numbers, uncompressed: uncompressed, uids: uids)
    let (call, first) = try await open(request, from: 0)
    let body = MultipartWriter()
    let url = context.url(of: uids)
    @Sendable func start(_ header: PixelsHeader, _ number: UInt32) -> [UInt8] {
      body.start(
        type: "\(type); transfer-syntax=\(header.transferSyntax)",
        location: "\(url)/frames/\(number)", sizeBytes: header.sizeBytes)
    }
    if numbers.count == 1, first.sizeBytes <= HTTPResponse.largestCollectedBytes {
      var bytes = start(first, numbers[0])
      bytes.reserveCapacity(2 * bytes.count + Int(first.sizeBytes))
      bytes += try await call.collect(count: first.sizeBytes)
      bytes += body.separator + body.end
      return HTTPResponse(type: body.contentType(of: type), .bytes(bytes))
    }
    return HTTPResponse(
      type: body.contentType(of: type),
      .stream(sizeBytes: nil) { write in
        try await forEachFrame(of: request, (call, first)) { frame, number in
          try await write(start(frame.header, number))
          try await frame.call.copy(count: frame.header.sizeBytes, to: write)
          try await write(body.separator)
        }
        try await write(body.end)
      })
  }

  /// Returns the media type of the parts, and whether they must be decompressed (PS3.18, table
  /// 8.7.3-5).
  private func choice(for stored: String) throws(Problem) -> (type: String, uncompressed: Bool) {
    let names =
      switch FrameCodec(stored) {
      case nil: [Self.octets]
      case .jpeg: ["image/jpeg"]
      case .jpegLS: ["image/jls", "image/x-jls"]
      case .jpeg2000: TransferSyntax.codec(of: stored) ?? 0 > 200 ? ["image/jphc"] : ["image/jp2"]
      case .runLength: ["image/dicom-rle", "image/x-dicom-rle"]
      }
    for range in context.accepted.compactMap(\.part) where TransferSyntax.isReadable(stored) {
      let syntax = range.parameters["transfer-syntax"]
      let takesStored = syntax == "*" || syntax == stored
      // If the client names no type and no syntax, frames come uncompressed.
      if let name = names.first(where: range.includes),
        takesStored || syntax == nil && range.name != "*/*"
      {
        return (name, false)
      }
      guard range.includes(Self.octets) else { continue }
      if takesStored { return (names[0], false) }
      if syntax == nil || syntax == TransferSyntax.explicitLittleEndian {
        return (Self.octets, true)
      }
    }
    throw Problem(
      406, "The frames have the transfer syntax \(stored), and cannot get the requested one.",
      advice: "Accept multipart/related; type=\"\(Self.octets)\", or fetch the whole instance.")
  }

  /// Answers with the compressed pixel data of an instance: a part for each frame, or all samples
  /// as one value.
  func all(of instance: Instance, as bulk: BulkRetrieval) async throws -> HTTPResponse {
    let numbers = Array(1...min(instance.metadata.frames, Self.maximumStoredFrames))
    guard numbers.count == instance.metadata.frames else {
      throw Problem(413, "The instance has too many frames.")
    }
    if bulk.isMultipart, try !choice(for: instance.dicom.transferSyntax).uncompressed {
      return try await frames(numbers, of: instance)
    }
    try bulk.require(Self.octets)
    let request = GetPixelsRequest(
      fileID: instance.id.bytes, frameNumbers: numbers, uncompressed: true)
    let first = try await open(request, from: 0)
    return bulk.response(Self.octets, sizeBytes: first.header.sizeBytes * UInt64(numbers.count)) {
      write in
      try await forEachFrame(of: request, first) { frame, _ in
        try await frame.call.copy(count: frame.header.sizeBytes, to: write)
      }
    }
  }

  private typealias Opened = (call: Site.PixelsCall, header: PixelsHeader)

  private func open(_ request: GetPixelsRequest, from start: Int) async throws -> Opened {
    var part = request
    part.frameNumbers = Array(request.frameNumbers[start...].prefix(Self.maximumFrames))
    return try await context.site.pixels(part)
  }

  private func forEachFrame(
    of request: GetPixelsRequest, _ first: Opened,
    _ take: (Opened, _ number: UInt32) async throws -> Void
  ) async throws {
    var frame = first
    defer { frame.call.cancel() }
    for (at, number) in request.frameNumbers.enumerated() {
      try await withTaskExecutorPreference(frame.call.executor) { try await take(frame, number) }
      if let header = try await frame.call.nextHeader() {
        frame.header = header
      } else if at + 1 < request.frameNumbers.count {
        frame = try await open(request, from: at + 1)
      }
    }
  }
}
