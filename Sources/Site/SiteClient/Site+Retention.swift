import Base
import Messages
import RPC
import SiteMessages

/// Rules of retention, legal holds, and the growth of the archive (docs/operate/retention.md).
extension Site {
  /// Asks or tells the owner, and returns all parts of the answer as one.
  package func retention(_ act: RetentionRequest.Act) async throws -> RetentionReply {
    var seconds = 600
    // The owner reads the records of all studies.
    if case .due = act { seconds = CallTimeouts.longestSeconds }
    let parts = try await replies(
      to: ImageOwnerMethods.retention, RetentionRequest(command: command.bytes, act: act),
      seconds: seconds)
    guard var whole = parts.last else {
      throw RPCError(.internalError, "the owner's daemon has given no answer")
    }
    whole.holds = parts.flatMap(\.holds)
    whole.studies = parts.flatMap(\.studies)
    return whole
  }

  /// Returns the ids of the holds over each of these studies that has some. Only admins may ask.
  package func holdIDs(over studies: [[UInt8]]) async throws -> [[UInt8]: [[UInt8]]] {
    var found: [[UInt8]: [[UInt8]]] = [:]
    for part in Array(Set(studies).subtracting([[]])).calls() {
      for one in try await retention(.exportHolds(HoldExport(studyIDs: part))).covered {
        found[one.name] = one.holdIDs
      }
    }
    return found
  }

  /// Returns what the site has stored in the last 12 months.
  package func growth() async throws -> GrowthReply {
    try await call(ImageUserMethods.getGrowth, Empty(), seconds: 5)
  }
}
