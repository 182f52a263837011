import Base
import ClusterClient
import Enrollment
import Messages
import RPC
import Terminal

extension ClusterConnection {
  /// The coordinator that the bulletin names.
  func coordinator() async throws -> Remote {
    // The coordinator reports its address each second, and may have started a moment ago.
    for attempt in 0..<4 {
      if attempt > 0 { try await Runtime.clock.sleep(for: .milliseconds(500)) }
      await enrollment.refreshBulletin(isUrgent: true)
      let bulletin = BulletinFile(stateDirectory: configuration.stateDirectory).load()
      guard let address = Address(bulletin.coordinator) else { continue }
      return remote(.coordinator, at: channel(to: address, role: .coordinator))
    }
    throw CommandFailure(
      RPCError(.noCoordinator, "the key control entity names none"),
      during: "finding the coordinator")
  }
}
