import Base
import DaemonSupport
import Glibc

/// What the gateway copies by itself from and to one PACS, from a text such as
/// "20:00-06:00 at 20 MiB/s, send priors".
struct MirrorSettings: Sendable {
  /// The hours as they are written, "always" or "off".
  let text: String
  /// The hours in which the mirror runs, or nil if it is off.
  let hours: DailyHours?
  /// The limit for fetching, or nil if there is none.
  let bytesPerSecond: Int?
  /// Whether the PACS gets the priors of new studies, at any hour.
  let sendsPriors: Bool

  private static let units: [Substring: Double] = [
    "kib/s": 0x1p10, "mib/s": 0x1p20, "gib/s": 0x1p30, "kbit/s": 125, "mbit/s": 125e3,
    "gbit/s": 125e6,
  ]

  /// The time between two comparisons of the recent days. All other times are multiples of it.
  static let interval: Duration = {
    #if FAULT_INJECTION
      if let seconds = getenv("SFMEDIR_MIRROR_SECONDS").flatMap({ UInt16(String(cString: $0)) }) {
        return .seconds(max(1, seconds))
      }
    #endif
    return .seconds(300)
  }()

  init(_ table: ConfigurationTable) throws(ConfigurationError) {
    let written = try table.string("mirror", default: "off")
    let clauses = written.lowercased().filter { !$0.isWhitespace }
      .split(separator: ",", omittingEmptySubsequences: false)
    let copying = clauses.filter { $0 != "sendpriors" }
    sendsPriors = copying.count < clauses.count
    let parts = (copying.isEmpty ? "off" : copying.joined(separator: ","))
      .split(separator: "at", maxSplits: 1, omittingEmptySubsequences: false)
    text = String(parts[0])
    hours = DailyHours(text)
    guard hours != nil || text == "off" else {
      throw table.invalid(
        "mirror",
        "is '\(written)'; write \"always\", \"off\" or hours, and perhaps a rate, as in"
          + " \"20:00-06:00 at 20 MiB/s\"; \", send priors\" may follow")
    }
    bytesPerSecond = parts.count > 1 ? Self.rate(parts[1]) : nil
    // "MB/s" and "Mb/s" differ only in their case, so neither is a unit here.
    guard parts.count == 1 || bytesPerSecond != nil else {
      throw table.invalid(
        "mirror",
        "is '\(written)'; write its rate like \"at 20 MiB/s\" or \"at 100 Mbit/s\", and at least"
          + " 1 KiB/s")
    }
  }

  private static func rate(_ text: Substring) -> Int? {
    let digits = text.prefix { "0123456789.".contains($0) }
    guard let number = Double(digits), let unit = units[text.dropFirst(digits.count)],
      (0x1p10...0x1p50).contains(number * unit)
    else { return nil }
    return Int(number * unit)
  }
}
