import Base
import Messages
import RPC
import Terminal

/// Waits until an owner's daemon has embedded all its images.
package struct EmbeddingWait {
  let owner: Remote
  let output: Output

  /// The slowest image has 32 key slices, and waits for uploads.
  private static let patience = Duration.seconds(300)

  package init(owner: Remote, output: Output) { (self.owner, self.output) = (owner, output) }

  package func run() async throws {
    let line = ProgressLine(output)
    defer { line.end() }
    var (last, changedAt): (UInt64?, Instant) = (nil, .now)
    while .now < changedAt + Self.patience {
      // The daemon or its master may be restarting.
      let status = try? await owner.cluster.imageOwner().unary(
        ImageOwnerMethods.ownerStatus, Empty(), CallOptions(timeout: .seconds(10)))
      if let status, !status.master.isEmpty {
        guard !status.encoderName.isEmpty else {
          return output.remark(
            "\(printable(status.node)) has no encoder, so there is nothing to wait for")
        }
        if status.imagesToEmbed == 0 { return }
        if status.imagesToEmbed < last ?? .max { (last, changedAt) = (status.imagesToEmbed, .now) }
        line.show("\(Units.count(status.imagesToEmbed, "image")) to embed")
      }
      try await Runtime.clock.sleep(for: .milliseconds(300))
    }
    throw CommandFailure(
      .temporary, "the files are stored, but their embedding makes no progress",
      advice: "see 'sfmedir status' and the log of the owner's daemon")
  }
}
