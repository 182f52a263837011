import Base
import MasterState

extension ClusterState {
  /// So many entries are worth a checkpoint, and so many in one interval are no pause.
  private static let fewEntries: UInt64 = 16

  /// Starts the worker that moves SQLite's write-ahead log into the state's file when work pauses.
  /// The consensus does that only while entries keep coming, so the next purge would have to write
  /// the pages of all earlier uploads.
  nonisolated func checkpointWhenQuiet(on workers: Workers) {
    var seen: UInt64 = 0
    var written: UInt64 = 0
    let pause = Duration.seconds(5)
    workers.start(
      Worker("state file", every: pause, after: pause, priority: .utility, isLight: true)
    ) { [self] in
      let applied = try await appliedIndex()
      let isQuiet = applied < exchange(&seen, with: applied) + Self.fewEntries
      // A reader, such as a snapshot, makes this fail. The next pause tries again.
      if isQuiet, applied >= written + Self.fewEntries, let index = try? await checkpoint() {
        written = index
      }
      return .idle
    }
  }
}
