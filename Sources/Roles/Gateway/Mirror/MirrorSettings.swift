import Base
import DaemonSupport

/// When and how fast the gateway copies one PACS.
struct MirrorSettings: Sendable {
  /// The setting `mirror` as it is written.
  let text: String
  /// The hours in which the mirror runs, or nil if it is off.
  let hours: DailyHours?
  /// The time between two comparisons of the recent days. All other times are multiples of it.
  let interval: Duration
  /// The limit for fetching, or nil if there is none.
  let bytesPerSecond: Int?

  init(_ table: ConfigurationTable) throws(ConfigurationError) {
    text = try table.string("mirror", default: "off").lowercased().filter { $0 != " " }
    hours = DailyHours(text)
    guard hours != nil || text == "off" else {
      throw table.invalid(
        "mirror", "is '\(text)'; write \"always\", \"off\", or hours like \"20:00-06:00\"")
    }
    interval = .seconds(try table.integer("mirror_seconds", default: 300, in: 1...86_400))
    let rate = try table.integer("fetch_mib_per_second", default: 0, in: 0...100_000)
    bytesPerSecond = rate == 0 ? nil : rate << 20
  }
}
