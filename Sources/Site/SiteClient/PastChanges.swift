import Base
import Messages
import SiteMessages

/// The answer of a history or an undo, with the sums of all its entries.
package struct PastChanges: Sendable {
  /// A number of files, and the series that they belong to.
  package struct Files: Sendable {
    package private(set) var count = 0
    package private(set) var series: Set<SeriesID> = []

    fileprivate mutating func add(_ files: UInt32, of id: SeriesID?) {
      guard files > 0 else { return }
      count += Int(files)
      if let id { series.insert(id) }
    }
  }

  /// The replies joined into one, with the entries that were kept.
  package private(set) var reply = HistoryReply()
  package private(set) var count = 0
  /// The number of changes that an undo leaves in place.
  package private(set) var staying = 0
  /// The first reasons why changes stay.
  package private(set) var obstacles: Set<String> = []
  /// The files that an undo removes.
  package private(set) var leaving = Files()
  /// The files that an undo restores.
  package private(set) var returning = Files()
  /// The number of changes that an undo takes back without removing or restoring a file.
  package private(set) var others = 0

  mutating func add(_ next: HistoryReply, keeping latest: Int) {
    count += next.entries.count
    for entry in next.entries {
      guard entry.obstacle.isEmpty else {
        staying += 1
        if obstacles.count < 10 { obstacles.insert(entry.obstacle) }
        continue
      }
      leaving.add(entry.addedFiles, of: SeriesID(entry.series))
      returning.add(entry.removedFiles, of: SeriesID(entry.series))
      if entry.addedFiles == 0, entry.removedFiles == 0 { others += 1 }
    }
    reply.entries += next.entries
    if reply.entries.count > latest { reply.entries.removeFirst(reply.entries.count - latest) }
    if !next.plan.isEmpty { reply.plan = next.plan }
    if !next.command.isEmpty { reply.command = next.command }
    reply.undoDays = max(reply.undoDays, next.undoDays)
    reply.cutCommands += next.cutCommands
    reply.omitsCommands = reply.omitsCommands || next.omitsCommands
  }
}
