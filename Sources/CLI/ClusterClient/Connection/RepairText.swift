import Base
import Messages
import Terminal

extension RepairStatus {
  /// The progress of the repair as text, such as "12 of 80 shadows, 15%, 4.2 MiB/s, about 2 min 05
  /// s left, 3 wait for a slave".
  package var text: String {
    let total = doneShadows.addingClamped(pendingShadows)
    if total == 0, waitingShadows > 0 {
      return "\(Units.count(waitingShadows, "shadow")) wait for a slave"
    }
    var text = "\(doneShadows) of \(Units.count(total, "shadow"))"
    text += ", \(Units.percent(doneShadows, of: total))"
    if bytesPerSecond > 0 { text += ", \(Units.rate(bytesPerSecond: Double(bytesPerSecond)))" }
    if secondsLeft > 0 { text += ", about \(Units.duration(seconds: Double(secondsLeft))) left" }
    if waitingShadows > 0 { text += ", \(waitingShadows) wait for a slave" }
    return text
  }
}
