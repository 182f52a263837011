import Base
import ClusterClient
import Messages
import Terminal

/// The lines of `sfmedir status` about growth, and about when the slaves will be full.
struct ForecastReport {
  let report: ClusterReport

  private static let shownMonths = 3
  /// The time in which a hospital can buy a disk.
  private static let notice = Duration.days(90)

  func emit(to output: Output) {
    for month in report.growth?.months ?? [] { output.emit(JSONObject("growth", of: month)) }
  }

  func print(to output: Output) {
    let months = Dictionary(grouping: report.growth?.months ?? [], by: \.month)
    for (month, parts) in months.sorted(by: { $0.key < $1.key }).suffix(Self.shownMonths) {
      let total = parts.reduce(UInt64(0)) { $0.addingClamped($1.bytes) }
      let shares = parts.sorted { $0.bytes > $1.bytes }
        .map { "\($0.modality) \(Units.bytes($0.bytes))" }.joined(separator: ", ")
      output.print(printable("stored in \(month): \(Units.bytes(total)) (\(shares))"))
    }
    let soon = (Runtime.clock.wallTime() + Self.notice).milliseconds
    for slave in report.state?.slaves ?? []
    where slave.growthBytesPerDay > 0 && (1...soon).contains(slave.fullAtMilliseconds) {
      let text =
        "\(slave.node) will be full on \(Self.day(of: slave)), if it goes on to get"
        + " \(Units.bytes(slave.growthBytesPerDay)) a day; see the runbook slow-or-full-disk"
      output.print(output.styled(printable(text), .yellow))
    }
  }

  /// Returns the day on which a slave will be full, or "-" if none is in sight.
  static func day(of slave: SlaveHealth) -> String {
    slave.fullAtMilliseconds == 0
      ? "-" : String(Units.time(milliseconds: slave.fullAtMilliseconds).prefix(10))
  }
}
