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
    try Files.createDirectories(path, mode: 0o700)
    let date = Date(timeIntervalSince1970: Double(now / 1000))
    return "\(path)/\(date.formatted(Self.style))\(Self.suffix)"
  }

  /// Keeps the newest 48 backups, all others of the last two days, and the first one of each of the
  /// last 30 days that have any. So neither a flood nor a wrong clock displaces old ones.
  package func prune(at now: UInt64) throws {
    let backups = try Files.names(in: path).compactMap { name -> (name: String, time: UInt64)? in
      guard name.hasSuffix(Self.suffix),
        let date = try? Self.style.parse(String(name.dropLast(Self.suffix.count)))
      else { return nil }
      return (name, UInt64(max(0, date.timeIntervalSince1970)) * 1000)
    }.sorted { $0.time < $1.time }
    let days = Dictionary(backups.map { ($0.time / Self.day, $0.name) }) { first, _ in first }
    let daily = Set(days.sorted { $0.key < $1.key }.suffix(30).map(\.value))
    for (name, time) in backups.dropLast(48)
    where time + 2 * Self.day < now && !daily.contains(name) {
      try PrivateFile.remove("\(path)/\(name)")
    }
  }
}
