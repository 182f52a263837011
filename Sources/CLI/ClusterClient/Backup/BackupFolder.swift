import Base
import Foundation

/// A folder of backups that are named after their times, such as 2026-05-01T140000Z.backup.
package struct BackupFolder {
  private static let suffix = ".backup"
  private static let style = Date.ISO8601FormatStyle(timeSeparator: .omitted)
  private static let day: UInt64 = 86_400_000

  private let path: String

  package init(_ path: String) { self.path = path }

  package func newPath(at now: UInt64) throws -> String {
    try Runtime.disk.createDirectories(path, mode: 0o700)
    return "\(path)/\(Self.name(at: now))"
  }

  package func prune(at now: UInt64) throws {
    for name in Self.expired(among: try Runtime.disk.names(in: path), at: now) {
      try Runtime.disk.removeDurably("\(path)/\(name)")
    }
  }

  static func name(at time: UInt64) -> String {
    Date(timeIntervalSince1970: Double(time / 1000)).formatted(style) + suffix
  }

  /// Nil if it is not the name of a backup.
  static func time(of name: String) -> UInt64? {
    guard name.hasSuffix(suffix), let date = try? style.parse(String(name.dropLast(suffix.count)))
    else { return nil }
    return UInt64(max(0, date.timeIntervalSince1970)) * 1000
  }

  static func isOld(_ name: String, at now: UInt64) -> Bool {
    time(of: name).map { $0 + 2 * day < now } ?? false
  }

  /// Keeps the newest 48 backups, all others of the last two days, and the first one of each of the
  /// last 30 days that have any. So neither a flood nor a wrong clock displaces old ones.
  static func expired(among names: some Sequence<String>, at now: UInt64) -> Set<String> {
    let backups = names.compactMap { name in time(of: name).map { (name: name, time: $0) } }
      .sorted { $0.time < $1.time }
    let days = Dictionary(backups.map { ($0.time / day, $0.name) }) { first, _ in first }
    let daily = days.sorted { $0.key < $1.key }.suffix(30).map(\.value)
    return Set(backups.dropLast(48).map(\.name).filter { isOld($0, at: now) }).subtracting(daily)
  }
}
