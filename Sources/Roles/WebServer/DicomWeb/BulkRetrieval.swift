import Base
import Dicom
import DicomWeb
import HTTP
import HTTPClient
import RPC
import SiteClient

/// WADO-RS for the values that the metadata name by a `BulkDataURI` (PS3.18, section 10.4.1.1.5).
struct BulkRetrieval: Sendable {
  private let context: RequestContext
  private let instance: Instance
  /// Whether the client wants a multipart body instead of the value alone.
  let isMultipart: Bool

  private static let octets = PixelRetrieval.octets
  /// The size limit for a file that must be parsed as a whole.
  private static let largestFileBytes = 128 << 20

  private var path: String { context.names[3] }
  private var syntax: String { instance.dicom.transferSyntax }

  init(_ context: RequestContext) async throws {
    _ = try context.supportedParameters(["accept"])
    self.context = context
    instance = try await Resource(context: context).instance()
    isMultipart = context.accepted.first?.part != nil
  }

  func run() async throws -> HTTPResponse {
    let isPixels = UInt32(path, radix: 16).map { DicomTag(number: $0, .un).isPixelData } == true
    if path == DicomTag.pixelData.hex, FrameCodec(syntax) != nil, instance.metadata.frames > 0 {
      return try await PixelRetrieval(context: context).all(of: instance, as: self)
    }
    let reader = FileStream([(instance.id, false)], from: context.site)
    try await reader.next()
    var memory = try await claim(min(reader.leftBytes, UInt64(FrameLocator.maximumHeaderBytes)))
    let header = try await reader.header(maximumBytes: FrameLocator.maximumHeaderBytes)
    var set = header.flatMap { try? DicomObject(prefix: $0).dataSet }
    if let header, set?.omittedPixels?.hex == path, set?.isBigEndian == false {
      return try await pixels(reader, length: reader.read(header.count).suffix(4))
    }
    try require(Self.octets)
    if set == nil || isPixels {
      guard reader.leftBytes <= Self.largestFileBytes else {
        throw Problem(413, "The instance is too large.", advice: "Fetch it whole, or by frames.")
      }
      memory.leave()
      memory = try await claim(reader.leftBytes)
      let file = try await reader.read(Int(reader.leftBytes))
      await reader.finish()
      set = try? DicomObject(file, inflatedLimit: Self.largestFileBytes).dataSet
    }
    guard let value = set.flatMap({ DicomJSON.bulk(at: path, in: $0.littleEndian()) })
    else { throw Problem(404, "The instance has no such value.") }
    return response(Self.octets, sizeBytes: UInt64(value.count)) { [memory] write in
      defer { memory.leave() }
      try await write(Array(value))
    }
  }

  private func claim(_ sizeBytes: UInt64) async throws -> AdmissionPass {
    try await context.web.files.enter(sizeBytes: 3 * Int(sizeBytes), for: context.site.person)
  }

  /// Passes on uncompressed samples, or joins the fragments of a video.
  private func pixels(_ reader: FileStream, length: ArraySlice<UInt8>) throws -> HTTPResponse {
    if case let count = UInt64(length.unsigned(bigEndian: false)), count != UInt32.max {
      guard count <= reader.leftBytes else { throw Problem(404, "The pixel data are cut off.") }
      try require(Self.octets)
      return response(Self.octets, sizeBytes: count) {
        try await reader.copy(count, to: $0)
        await reader.finish()
      }
    }
    return response(try typeOfFragments(), in: syntax, sizeBytes: nil) { write in
      // The first item is the table of offsets.
      var isTable = true
      while case let item = try await reader.read(8), !item.starts(with: [0xFE, 0xFF, 0xDD, 0xE0]) {
        guard item.starts(with: [0xFE, 0xFF, 0x00, 0xE0]) else { throw DicomError.truncated }
        try await reader.copy(UInt64(item[4...].unsigned(bigEndian: false))) {
          if !isTable { try await write($0) }
        }
        isTable = false
      }
      await reader.finish()
    }
  }

  /// Returns the media type of encapsulated pixel data that the client accepts (PS3.18, table
  /// 8.7.3-5).
  private func typeOfFragments() throws(Problem) -> String {
    // The fragmentable forms of the video syntaxes end in ".1".
    let names =
      switch TransferSyntax.codec(of: syntax.hasSuffix(".1") ? String(syntax.dropLast(2)) : syntax)
        ?? 0
      {
      case 100...101: ["video/mpeg", "video/mpeg2"]
      case 102...106: ["video/mp4"]
      case 107...108: ["video/mp4", "video/h265"]
      case 110...112: ["image/jxl"]
      default: ["application/x-dicom-fragments"]
      }
    for range in ranges {
      let takesStored = range.parameters["transfer-syntax"].map(["*", syntax].contains)
      if takesStored != false, let name = names.first(where: range.includes) { return name }
      if takesStored == true, range.includes(Self.octets) { return names[0] }
    }
    throw Problem(406, "This value exists only as \(names[0]).")
  }

  private var ranges: [MediaType] {
    isMultipart ? context.accepted.compactMap(\.part) : context.accepted
  }

  func require(_ type: String) throws(Problem) {
    guard ranges.contains(where: { $0.includes(type) }) else {
      throw Problem(406, "This value exists only as \(type).")
    }
  }

  func response(
    _ type: String, in syntax: String = TransferSyntax.explicitLittleEndian, sizeBytes: UInt64?,
    _ produce: @escaping @Sendable (HTTPResponse.Write) async throws -> Void
  ) -> HTTPResponse {
    guard isMultipart else {
      return HTTPResponse(type: type, .stream(sizeBytes: sizeBytes, produce: produce))
    }
    let body = MultipartWriter()
    let start = body.start(
      type: type + (DicomUID.isValid(syntax) ? "; transfer-syntax=\(syntax)" : ""),
      location: "\(context.url(of: instance.uids))/bulk/\(path.percentEncoded)",
      sizeBytes: sizeBytes)
    return HTTPResponse(
      type: body.contentType(of: type),
      .stream(sizeBytes: nil) { write in
        // `produce` must run also if the client is gone, because it ends its call.
        try? await write(start)
        try await produce(write)
        try await write(body.separator + body.end)
      })
  }
}
