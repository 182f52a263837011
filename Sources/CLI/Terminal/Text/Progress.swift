import Base

/// The progress of a transfer in files, bytes and seconds, from which its progress lines are made.
package struct ProgressState: Sendable, Equatable {
  package var filesTotal = 0
  package var filesDone = 0
  package var filesFailed = 0
  package var bytesTotal: UInt64 = 0
  package var bytesDone: UInt64 = 0
  package var elapsedSeconds = 0.0

  init() {}

  package var bytesPerSecond: Double {
    elapsedSeconds > 0 ? Double(bytesDone) / elapsedSeconds : 0
  }

  /// The estimated time until the transfer ends, or nil until there is enough data for an estimate.
  package var secondsLeft: Double? {
    guard elapsedSeconds >= 1, bytesDone > 0, bytesTotal >= bytesDone else { return nil }
    return Double(bytesTotal - bytesDone) / bytesPerSecond
  }

  /// Returns the progress line for a terminal, with at most `width` characters:
  /// "[=====>    ]  52%  21/40 files  1.8 MiB of 3.6 MiB  1.2 MiB/s  1.5 s left  2 failed"
  ///
  /// Leaves out the bar if there is no room for it.
  package func line(width: Int) -> String {
    let figures = plainLine
    let room = width - figures.count - 4
    guard room >= 8 else { return String(figures.prefix(max(0, width))) }
    return bar(cells: min(room, 30)) + "  " + figures
  }

  /// The progress line without a bar, for logs.
  var plainLine: String {
    var text = "\(Units.percent(bytesDone, of: bytesTotal))  \(filesDone)/\(filesTotal) files"
    text += "  \(Units.bytes(bytesDone)) of \(Units.bytes(bytesTotal))"
    text += "  \(Units.rate(bytesPerSecond: bytesPerSecond))"
    if let left = secondsLeft, filesDone < filesTotal {
      text += "  \(Units.duration(seconds: left)) left"
    }
    if filesFailed > 0 { text += "  \(filesFailed) failed" }
    return text
  }

  func bar(cells: Int) -> String {
    let share = bytesTotal > 0 ? min(1, Double(bytesDone) / Double(bytesTotal)) : 1
    let full = Int(share * Double(cells))
    let arrow = full < cells && full > 0 ? ">" : ""
    let done = String(repeating: "=", count: full - arrow.count) + arrow
    return "[\(done)\(String(repeating: " ", count: cells - done.count))]"
  }
}

/// Updates a progress line on a terminal; elsewhere writes a plain line every few seconds.
package final class ProgressReporter: Sendable {
  private let output: Output
  private let state: Locked<ProgressState>
  private let began: Instant
  private let ticker: Locked<Task<Void, Never>?>

  private static let terminalInterval = Duration.milliseconds(200)
  private static let plainInterval = Duration.seconds(5)

  package init(output: Output) {
    self.output = output
    state = Locked(ProgressState())
    ticker = Locked(nil)
    began = Instant.now
  }

  package func update(_ change: (inout ProgressState) -> Void) { state.withLock { change(&$0) } }

  package var current: ProgressState {
    var state = state.withLock { $0 }
    state.elapsedSeconds = began.duration(to: .now) / Duration.seconds(1)
    return state
  }

  /// Reports progress until `finish`; does nothing with `--json`.
  package func start() {
    guard !output.json else { return }
    output.idleMessages.noteProgress(true)
    let interval = output.errorIsTerminal ? Self.terminalInterval : Self.plainInterval
    let task = Task { [self] in
      while true {
        do { try await Runtime.clock.sleep(for: interval) } catch { return }
        draw()
      }
    }
    ticker.withLock { $0 = task }
  }

  private func draw() {
    if output.errorIsTerminal {
      output.drawProgress(current.line(width: output.terminalWidth - 1))
    } else {
      output.remark(current.plainLine)
    }
  }

  /// Stops reporting progress, and erases the progress line.
  package func finish() async {
    let task = ticker.withLock { running in
      defer { running = nil }
      return running
    }
    guard let task else { return }
    task.cancel()
    await task.value
    if output.errorIsTerminal {
      output.eraseProgress()
    } else {
      output.idleMessages.noteProgress(false)
    }
  }
}
