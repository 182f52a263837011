import Base
import Terminal

/// Backups in a bucket, named as in a ``BackupFolder``. All calls block.
///
/// A large backup continues in the objects NAME.1, NAME.2 and so on. NAME is stored last, so a
/// backup that is listed is complete.
package struct BackupBucket: Sendable {
  private let bucket: any Bucket
  private let partBytes: UInt64

  package init(_ bucket: any Bucket, partBytes: UInt64 = 1 << 30) {
    (self.bucket, self.partBytes) = (bucket, partBytes)
  }

  /// Returns the backup's address.
  package func add(_ path: String, at now: UInt64) throws -> String {
    let file = try Runtime.disk.open(path, mode: .readOnly)
    let name = BackupFolder.name(at: now)
    let size = try file.sizeBytes()
    for part in (0...size / partBytes).reversed() {
      try bucket.putVerified(
        Self.key(name, part), from: file, part * partBytes..<min(size, (part + 1) * partBytes))
    }
    return "\(bucket.name)/\(name)"
  }

  /// Deletes all versions of the backups that a folder would not keep. Locked ones stay. A
  /// backup behind a delete marker still counts, because it may be the last one.
  package func prune(at now: UInt64) throws {
    let versions = try bucket.versions()
    let keys = Set(versions.map(\.key))
    let old = BackupFolder.expired(among: keys, at: now)
    for version in versions.sorted(by: { $0.key < $1.key }) {
      let name = version.key.split(separator: ".").prefix(2).joined(separator: ".")
      let isAbandoned = !keys.contains(name) && BackupFolder.isOld(name, at: now)
      guard old.contains(name) || isAbandoned else { continue }
      do { try bucket.remove(version) } catch {
        guard case .locked = error.kind else { throw error }
      }
    }
  }

  /// - Parameter wanted: a name, or "latest".
  /// - Returns: the name.
  package func fetch(_ wanted: String, to path: String) throws -> String {
    let sizes = Dictionary(try bucket.versions().filter(\.isCurrent).map { ($0.key, $0.sizeBytes) })
    { $1 }
    let names = sizes.keys.filter { BackupFolder.time(of: $0) != nil }.sorted()
    guard let name = names.last(where: { wanted == $0 || wanted == "latest" }) else {
      throw CommandFailure(
        .notFound, "\(bucket.name) has no backup '\(printable(wanted))'",
        advice: names.last.map { "it has \(names.count), from \(names[0]) to \($0)" } ?? "")
    }
    let file = try Runtime.disk.open(path, mode: .createNew)
    var (part, start): (UInt64, UInt64) = (0, 0)
    while sizes[Self.key(name, part)] != nil {
      var failure: (any Error)?
      do {
        start += try bucket.stream(Self.key(name, part), maximumBytes: partBytes) { piece, offset in
          do { try file.write(piece, at: start + offset) } catch { failure = error }
          return failure == nil
        }
      } catch { throw failure ?? error }
      part += 1
    }
    return name
  }

  private static func key(_ name: String, _ part: UInt64) -> String {
    part == 0 ? name : "\(name).\(part)"
  }
}
