/// Measures for how long the machine's date has advanced without a jump, also across restarts.
///
/// A daemon cannot distinguish a wrongly set clock from a long downtime. So it deletes expired data
/// only after the date has advanced without a jump for some days.
public struct SteadyDate: Sendable {
  private static let longestStep = Duration.days(1)
  /// The path of a file with two dates in milliseconds: the last jump, and the last observation.
  private let path: String
  private let disk: any Disk

  public init(folder: String, disk: any Disk = Runtime.disk) {
    path = folder + "/steady-date"
    self.disk = disk
  }

  /// Records the date `now` in a file, and returns the time since the date last jumped. Blocks.
  ///
  /// A pause of more than a day between two calls counts as a jump, and so does a lost file.
  public func observe(_ now: Timestamp) -> Duration {
    let text = String(decoding: (try? disk.read(path, maximumBytes: 64)) ?? [], as: UTF8.self)
    let numbers = text.split(separator: " ").compactMap { UInt64($0) }
    let dates = numbers.map { Timestamp(milliseconds: $0) }
    var since = now
    if dates.count == 2, max(now, dates[1]).duration(since: min(now, dates[1])) <= Self.longestStep
    {
      since = min(now, dates[0])
    }
    // A full disk only delays the expiry.
    try? disk.write(Array("\(since.milliseconds) \(now.milliseconds)".utf8), to: path)
    return now.duration(since: since)
  }
}
