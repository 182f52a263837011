import Base
import Messages
import SiteClient
import Terminal

/// Waits until an owner's daemon has computed the embeddings of all files of its site.
package struct EmbeddingWait {
  let owner: Site
  let output: Output

  /// How long to wait without progress. The slowest series has 32 key slices, and its embedding
  /// waits for uploads.
  private static let stallTimeout = Duration.seconds(300)

  package init(owner: Site, output: Output) {
    self.owner = owner
    self.output = output
  }

  package func run() async throws {
    let line = ProgressLine(output)
    defer { line.end() }
    var last: UInt64?
    var changedAt = Instant.now
    while .now < changedAt + Self.stallTimeout {
      // The daemon or its master may be restarting.
      let status = try? await owner.ownerStatus()
      if let status, !status.master.isEmpty {
        guard !status.encoderName.isEmpty else {
          return output.remark(
            "\(printable(status.node)) has no encoder, so there is nothing to wait for")
        }
        if status.filesToEmbed == 0 { return }
        guard status.encoderProblem.isEmpty else {
          throw CommandFailure(
            .temporary, "the files are stored, but \(printable(status.encoderProblem))",
            advice: "they are embedded when it works again")
        }
        if status.filesToEmbed < last ?? .max {
          last = status.filesToEmbed
          changedAt = .now
        }
        line.show("\(Units.count(status.filesToEmbed, "file")) to embed")
      }
      try await Runtime.clock.sleep(for: .milliseconds(300))
    }
    throw CommandFailure(
      .temporary, "the files are stored, but their embedding makes no progress",
      advice: "see 'sfmedir status' and the log of the owner's daemon")
  }
}
