/// A signal that wakes one waiting task, usually a ``Worker``. A signal that comes while the task
/// is not waiting ends its next wait at once.
public final class Wakeup: Sendable {
  private let state = Locked<(isSet: Bool, pause: Task<Void, Never>?)>((false, nil))

  public init() {}

  public func signal() {
    state.withLock { state in
      state.isSet = true
      return state.pause
    }?.cancel()
  }

  /// Waits until a signal comes, the duration has passed, or the task is cancelled.
  public func wait(atMost duration: Duration, on clock: any Clock) async {
    let pause = state.withLock { state -> Task<Void, Never>? in
      guard !state.isSet else { return state.pause }
      state.pause = Task(executorPreference: ThreadExecutor.ofTask) {
        try? await clock.sleep(for: duration)
      }
      return state.pause
    }
    await withTaskCancellationHandler {
      await pause?.value
    } onCancel: {
      pause?.cancel()
    }
    state.withLock { $0 = (false, nil) }
  }
}
