/// Measures how long the date has advanced without a jump, also over restarts.
///
/// A daemon cannot distinguish a wrong date from a long downtime. So it destroys something because
/// of the date only after that date has been steady for some days.
public struct SteadyDate: Sendable {
  private static let longestStepMilliseconds: UInt64 = 86_400_000
  /// The file has two dates in milliseconds: the last jump, and the last observation.
  private let path: String
  private let disk: any Disk

  public init(folder: String, disk: any Disk = Runtime.disk) {
    path = folder + "/steady-date"
    self.disk = disk
  }

  /// Notes the date, and returns the milliseconds since its last jump. Blocks.
  ///
  /// A pause of more than a day between two calls counts as a jump, and so does a lost file.
  public func observe(_ now: UInt64) -> UInt64 {
    let text = String(decoding: (try? disk.read(path, maximumBytes: 64)) ?? [], as: UTF8.self)
    let dates = text.split(separator: " ").compactMap { UInt64($0) }
    var since = now
    if dates.count == 2, max(now, dates[1]) - min(now, dates[1]) <= Self.longestStepMilliseconds {
      since = min(now, dates[0])
    }
    // A full disk only delays the expiry.
    try? disk.write(Array("\(since) \(now)".utf8), to: path)
    return now - since
  }
}
