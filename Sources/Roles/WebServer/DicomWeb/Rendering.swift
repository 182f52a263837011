import Base
import DicomWeb
import HTTP
import Messages
import RPC
import SiteClient
import SiteMessages

/// WADO-RS for pictures that a browser can show (PS3.18, section 8.3.5).
struct Rendering {
  let context: RequestContext

  /// Answers with a JPEG or PNG picture. A study or a series is shown by the central slice of its
  /// largest series.
  ///
  /// - Parameter side: the longest side in pixels, unless the request has a viewport.
  func picture(side: UInt32) async throws -> HTTPResponse {
    let parameters = try context.supportedParameters([
      "accept", "charset", "viewport", "window", "quality", "annotation", "iccprofile",
    ])
    let types = context.accepted.compactMap {
      ["image/jpeg", "image/png"].first(where: $0.includes)
    }
    guard let type = types.first else {
      throw Problem(406, "Pictures exist only as image/jpeg and image/png.")
    }
    let instance = try await instance()
    var request = GetFrameRequest(
      picture: .id(instance.id.bytes), side: try self.side(parameters, instance.metadata) ?? side,
      asPng: type == "image/png",
      quality: UInt32(try parameters.number("quality", in: 1...100) ?? 0))
    if context.names.count > 3 {
      let numbers = try PixelRetrieval.numbers(context.names[3], of: instance)
      guard numbers.count == 1 else { throw Problem(406, "A picture shows one frame.") }
      request.frameNumber = numbers[0]
    }
    if let parts = try parameters.text("window")?.split(separator: ",") {
      guard case let numbers = parts.prefix(2).compactMap({ Double($0) }), numbers.count == 2,
        numbers.allSatisfy(\.isFinite), numbers[1] > 0,
        let function = FrameHeader.functions[
          parts.count == 2 ? "linear" : parts.dropFirst(2).joined(separator: ",")]
      else {
        throw Problem(
          400, "'window' must be like 40,400,linear.",
          advice: "The function is linear, linear-exact or sigmoid.")
      }
      request.windowFunction = function
      request.windowCenter = numbers[0].bitPattern
      request.windowWidth = numbers[1].bitPattern
    }
    let (call, header) = try await context.site.frame(request)
    var response = HTTPResponse(type: type, try await call.body(count: header.sizeBytes))
    if !parameters.all("annotation").isEmpty {
      response.fields["Warning"] = "299 sfmedir \"The annotations are not supported.\""
    }
    return response
  }

  private func instance() async throws -> Instance {
    let resource = Resource(context: context, mayLag: context.names.count >= 3)
    let found =
      context.names.count >= 3
      ? try await resource.instance()
      : Instance(
        try await resource.series().max {
          ($0.slices, $0.central?.metadata?.width ?? 0) < (
            $1.slices, $1.central?.metadata?.width ?? 0
          )
        }?.central)
    guard let found, found.metadata.width > 0 else {
      throw Problem(406, "This object has no picture.")
    }
    return found
  }

  /// Returns the longer side of the picture in the viewport, or nil without a viewport.
  private func side(_ parameters: Parameters, _ metadata: FileMetadata) throws(Problem) -> UInt32? {
    guard let parts = try parameters.text("viewport")?.split(separator: ",") else { return nil }
    guard case let box = parts.compactMap({ UInt16($0).map(Double.init) }), parts.count == 2,
      box.count == 2, !box.contains(0)
    else { throw Problem(400, "'viewport' must be a width and a height, like 512,512.") }
    let width = Double(metadata.displayedSize.width)
    let height = Double(max(1, metadata.displayedSize.height))
    return UInt32(min(4096, max(16, min(box[0] / width, box[1] / height) * max(width, height))))
  }
}
