import Base
import Messages
import SiteMessages

/// Moving what a site keeps out to another cluster (docs/design/archive.md#another-cluster).
extension Site {
  /// Returns the site's erasures and tombstones.
  package func keptOut() async throws -> [KeptOut] {
    try await pages(of: ImageOwnerMethods.exportKeptOut, next: \.next).flatMap(\.parts)
  }

  /// Lets the site keep out what another cluster does.
  package func keepOut(_ parts: [KeptOut]) async throws {
    for some in parts.calls(sizeBytes: { $0.encodedByteCount }) {
      let request = KeptOutImport(command: command.bytes, parts: some)
      _ = try await change(ImageOwnerMethods.importKeptOut, request, count: some.count)
    }
  }
}
