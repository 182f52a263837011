import Base
import Campaigns

/// Pauses the jobs of a ``SiteTrainer`` and reports their progress. Any thread may use it.
public final class JobControl: Sendable {
  private enum State: Equatable {
    case running
    case asked
    case halted
  }

  private let state = Monitor(State.running)
  private let reportedAt = Locked(Instant.now)
  private let send: @Sendable (TrainerReply) -> Void

  public init(send: @escaping @Sendable (TrainerReply) -> Void) { self.send = send }

  /// Pauses or resumes the trainer's job if the request is `pause` or `resume`, and then returns
  /// true. Returns false for any other request.
  @discardableResult public func handle(_ request: TrainerRequest) -> Bool {
    switch request {
    case .pause: state.withLockSignalling { $0 = .asked }
    case .resume: state.withLockSignalling { $0 = .running }
    default: return false
    }
    return true
  }

  /// Reports progress, and blocks while the job is paused. A pause has no deadline here, because
  /// the daemon decides when it ends. `save` writes a checkpoint before the job halts.
  func proceed(_ progress: TrainerProgress, save: () throws -> Void) rethrows {
    let isDue = reportedAt.withLock { last in
      let now = Instant.now
      guard now >= last + Duration.seconds(1) else { return false }
      last = now
      return true
    }
    if isDue { send(.progress(progress)) }
    while case .asked = state.wait(for: Self.take) {
      try save()
      send(.paused)
    }
  }

  func proceed(_ progress: TrainerProgress) { proceed(progress) {} }

  private static func take(_ state: inout State) -> State? {
    let found = state
    if case .asked = found { state = .halted }
    return found == .halted ? nil : found
  }
}
