import Base
import Cases
import Dicom
import HTTP
import Messages
import RPC
import SiteClient
import SiteMessages

/// The routes for previews, pixel values and original files. Their bytes pass through in pieces,
/// except those of ``PackedSamples``.
struct PictureRoutes {
  let context: RequestContext

  private static let maximumOriginals = 100

  /// Answers with one frame of a picture.
  ///
  /// - Parameters:
  ///   - kept: the id is that of a kept query.
  ///   - values: sends samples instead of a JPEG file.
  func frame(kept: Bool, values: Bool) async throws -> HTTPResponse {
    let parameters = try context.parameters(["frame", "size", "window", "raw"])
    var request = GetFrameRequest(
      picture: kept ? .queryID(try context.id(bytes: 8)) : .id(try context.id()),
      frameNumber: UInt32(try parameters.number("frame", in: 1...1_000_000) ?? 0),
      side: UInt32(try parameters.number("size", in: 16...4096) ?? (values ? 4096 : 256)),
      withValues: values, isRaw: try parameters.flag("raw"))
    if let parts = try parameters.text("window")?.split(separator: ",") {
      let numbers = parts.compactMap { Double($0) }.filter(\.isFinite)
      guard parts.count == 2, numbers.count == 2, numbers[1] > 0 else {
        throw Problem(400, "'window' must be center,width.")
      }
      guard !request.isRaw else { throw Problem(400, "'raw' and 'window' exclude each other.") }
      request.windowCenter = numbers[0].bitPattern
      request.windowWidth = numbers[1].bitPattern
    }
    let (call, header) = try await context.site.frame(request)
    var response: HTTPResponse
    if values, let packed = PackedSamples(header, for: context.request) {
      response = try await packed.response(from: call, context)
    } else {
      response = HTTPResponse(
        type: values ? "application/octet-stream" : "image/jpeg",
        .stream(sizeBytes: header.sizeBytes) {
          try await call.relay(count: header.sizeBytes, to: $0)
        })
    }
    response.fields["Frame"] = FrameHeader.json(of: header, withValues: values).line
    return response
  }

  func original() async throws -> HTTPResponse {
    let uncompressed = try context.parameters(["uncompressed"]).flag("uncompressed")
    let file = try await context.site.mainSeries(of: context.id()).file
    let id = try FileID(received: file.fileID)
    // Every reader of DICOM knows the default syntax, and its pixels are not compressed.
    let isPlain =
      file.metadata?.dicom?.transferSyntax == TransferSyntax.implicitLittleEndian
      && file.metadata?.damage.isEmpty == true
    let (call, header) = try await context.site.file(
      GetFileRequest(fileID: id.bytes, uncompressed: uncompressed && !isPlain))
    var response = HTTPResponse(
      type: "application/octet-stream", try await call.body(count: header.fileBytes))
    response.fields["Content-Disposition"] =
      "attachment; filename=\"\(ExportManifest.name(of: header.metadata, or: id.description))\""
    return response
  }

  /// Answers with several files, each after a line of JSON. The answer ends before a file that
  /// cannot be fetched, so that the client can ask for it again, and gets its problem.
  func originals() async throws -> HTTPResponse {
    let parameters = try context.parameters(["id", "uncompressed", "frozen"])
    guard (1...Self.maximumOriginals).contains(parameters.all("id").count) else {
      throw Problem(400, "'id' must be given 1 to \(Self.maximumOriginals) times.")
    }
    let converts = try parameters.flag("uncompressed")
    let ids = try parameters.all("id").map {
      guard let id = FileID(try JSONFields.id($0, "id", FileID.byteCount)) else {
        throw RPCError(.notStored, "")
      }
      return id
    }
    let site =
      switch try parameters.text("frozen") {
      case nil: context.site
      case "original": context.site.reading(frozen: false)
      case "pseudonymised": context.site.reading(frozen: true)
      default: throw Problem(400, "'frozen' must be original or pseudonymised.")
      }
    let reader = FileStream(ids.map { ($0, converts) }, from: site)
    try await reader.next()
    return HTTPResponse(
      type: "application/octet-stream",
      .stream(sizeBytes: nil) { write in
        for (at, id) in ids.enumerated() {
          try context.requireLogin()
          if at > 0, (try? await reader.next()) == nil { return }
          let line: JSONObject = [
            "id": .string(id.bytes.hex), "bytes": JSONValue(reader.leftBytes),
          ]
          try await write(Array((line.line + "\n").utf8))
          try await reader.copyWhole(to: write)
        }
        await reader.finish()
      })
  }
}
