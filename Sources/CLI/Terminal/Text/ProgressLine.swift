import Base

/// The progress of a computation or a wait: on a terminal as an updating line, elsewhere as a
/// message at an interval, if it has changed.
package final class ProgressLine: Sendable {
  private struct State {
    var title = ""
    var lastDraw: Instant
    var isDrawn = false
    var lastMessage = ""
  }

  private let output: Output
  /// The shortest time between two outputs, or nil if there are none.
  private let interval: Duration?
  private let clock = Runtime.clock
  private let state = Locked(State(lastDraw: Instant.now))

  /// Creates a progress line. Without a terminal it prints a message at most every
  /// `messageInterval`, or none if that is nil.
  package init(_ output: Output, messageInterval: Duration? = .seconds(5)) {
    self.output = output
    interval = output.errorIsTerminal ? Duration.milliseconds(200) : messageInterval
  }

  /// Prints the title of a new step, which then also precedes each progress text.
  package func begin(_ title: String) {
    end()
    output.remark(title)
    state.withLock { $0 = State(title: title + ", ", lastDraw: clock.now) }
  }

  package func show(_ text: @autoclosure () -> String) {
    guard !output.json, let interval else { return }
    // Write outside the lock: a blocked terminal would stop all threads that report progress.
    let title = state.withLock { state -> String? in
      let now = clock.now
      guard now - state.lastDraw > interval else { return nil }
      state.lastDraw = now
      state.isDrawn = output.errorIsTerminal
      return state.title
    }
    guard let title else { return }
    let line = title + text()
    if output.errorIsTerminal { return output.drawProgress(line) }
    let isNew = state.withLock { state in
      defer { state.lastMessage = line }
      return state.lastMessage != line
    }
    if isNew { output.remark(line) }
  }

  /// Erases the progress line from the terminal.
  package func end() {
    let wasDrawn = state.withLock { state in
      defer { state.isDrawn = false }
      return state.isDrawn
    }
    if wasDrawn { output.eraseProgress() }
  }
}
