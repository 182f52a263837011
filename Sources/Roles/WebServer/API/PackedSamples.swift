import Base
import CZstd
import DicomWeb
import HTTP
import Messages
import RPC
import SiteClient
import SiteMessages

/// Sends the samples of a frame compressed, in a form that a browser unpacks quickly
/// (docs/reference/http-api.md#compressed-slices).
struct PackedSamples {
  /// The media type of 16-bit samples as the two byte planes of their differences.
  static let planesType = "application/vnd.sfmedir.planes"
  /// Smaller frames fit into a few packets anyway, and larger ones would take too much memory.
  private static let sizes: ClosedRange<UInt64> = 4096...(32 << 20)

  private let sizeBytes: Int
  private let hasPlanes: Bool

  /// Returns nil if the client gets the samples as they are.
  init?(_ frame: FrameReply, for request: HTTPRequest) {
    func accepts(_ name: String, by field: String) -> Bool {
      MediaType.accepted(by: request.fields[field]).contains { $0.name == name }
    }
    guard Self.sizes.contains(frame.sizeBytes), accepts(Self.planesType, by: "accept"),
      accepts("zstd", by: "accept-encoding")
    else { return nil }
    sizeBytes = Int(frame.sizeBytes)
    hasPlanes = frame.bits == 16
  }

  /// Reads the samples from the call, and returns the answer.
  func response(from call: Site.FrameCall, _ context: RequestContext) async throws -> HTTPResponse {
    defer { call.cancel() }
    let memory = try await context.web.slices.enter(
      sizeBytes: 3 * sizeBytes, for: context.site.person)
    var samples: [UInt8] = []
    samples.reserveCapacity(sizeBytes)
    try await call.relay(count: UInt64(sizeBytes)) { samples += $0 }
    let packed = try await compute(sizeBytes: sizeBytes) { [samples] in pack(samples) }
    let body = packed ?? samples
    var response = HTTPResponse(
      type: packed != nil && hasPlanes ? Self.planesType : "application/octet-stream",
      .stream(sizeBytes: UInt64(body.count)) { write in
        defer { memory.leave() }
        try await write(body)
      })
    if packed != nil { response.fields["Content-Encoding"] = "zstd" }
    return response
  }

  /// Returns one zstd frame, or nil if that is not smaller than the samples.
  private func pack(_ samples: [UInt8]) -> [UInt8]? {
    let packed = [UInt8](unsafeUninitializedCapacity: sizeBytes) { buffer, count in
      count = sfm_compress(samples, sizeBytes, hasPlanes ? 1 : 0, buffer.baseAddress!, sizeBytes)
    }
    return packed.isEmpty ? nil : packed
  }
}
