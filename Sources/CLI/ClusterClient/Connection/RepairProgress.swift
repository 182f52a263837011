import Base
import Messages
import Terminal

/// Shows the progress of repair and draining in one line.
package final class RepairProgress: Sendable {
  private let output: Output
  private let lastShown = Locked<UInt64>(0)

  private static let plainInterval: UInt64 = 5_000_000_000

  package init(output: Output) { self.output = output }

  /// "12 of 80 shadows, 15%, 4.2 MiB/s, about 2 min 05 s left, 3 wait for a slave"
  package static func text(of repair: RepairStatus) -> String {
    let total = repair.doneShadows.addingClamped(repair.pendingShadows)
    if total == 0, repair.waitingShadows > 0 {
      return "\(Units.count(Int(clamping: repair.waitingShadows), "shadow")) wait for a slave"
    }
    var text = "\(repair.doneShadows) of \(Units.count(Int(clamping: total), "shadow"))"
    text += ", \(Units.percent(repair.doneShadows, of: total))"
    if repair.bytesPerSecond > 0 {
      text += ", \(Units.rate(bytesPerSecond: Double(repair.bytesPerSecond)))"
    }
    if repair.secondsLeft > 0 {
      text += ", about \(Units.duration(seconds: Double(repair.secondsLeft))) left"
    }
    if repair.waitingShadows > 0 {
      text += ", \(repair.waitingShadows) wait for a slave"
    }
    return text
  }

  /// Updates the line on a terminal; elsewhere writes a line every few seconds.
  package func show(_ repair: RepairStatus) {
    guard !output.json else { return }
    let text = Self.text(of: repair)
    if output.errorIsTerminal {
      output.drawProgress(text)
      return
    }
    let now = SystemClock().monotonicNanoseconds()
    let isDue = lastShown.withLock { last in
      guard now - last >= Self.plainInterval else { return false }
      last = now
      return true
    }
    if isDue { output.remark(text) }
  }

  package func finish() {
    if !output.json, output.errorIsTerminal { output.eraseProgress() }
  }
}
