import Base
import Enrollment
import ImagePipeline
import Keys
import Messages
import SQLite

/// What an index has, and how far it has followed the masters.
package struct IndexProgress: Codable, Sendable {
  package struct Counts: Codable, Sendable {
    /// Files that a search can find.
    package var searchable = 0
    /// Files without a descriptor that can be decrypted.
    package var others = 0
    /// Those of the others that have no picture, such as reports.
    package var withoutPictures = 0
    /// Pictures whose descriptors cannot be decrypted, and the records with such a part.
    package var unreadablePictures: UInt64 = 0
    package var unreadableRecords = 0
    /// The records that cannot be opened wholly, by their site.
    package var unopened: [String: Int] = [:]
    /// Files with the codes of another model than the index's.
    package var toRecode = 0
    /// Files that wait for the index's encoder.
    package var toEmbed = 0
    /// Whether files were left out, because too many of them cannot be decrypted.
    package var isFull = false
    /// The objects of withheld patients.
    package var withheld = 0

    package init() {}
  }

  package internal(set) var counts = Counts()
  /// The number of files according to the masters.
  package private(set) var storedFiles: UInt64 = 0
  /// Whether the present listing has ended, and whether any has.
  package private(set) var isComplete = false
  package private(set) var wasComplete = false
  /// The number of the present listing.
  private(set) var listing: Int64 = 0
  var lastSeries: UInt32 = 0
  var labels = LabelLedger()
  /// Keys that records of this listing have needed in vain.
  private var missing: Set<MissingKey> = []
  /// The collections of other sites that this listing has opened, by site.
  private var granted: [String: Set<String>] = [:]
  private var encodedPosition: [UInt8] = []

  package init() {}

  package var position: ChangePosition {
    (try? ChangePosition(decoding: encodedPosition)) ?? ChangePosition()
  }

  private struct MissingKey: Codable, Hashable {
    let site: String
    let collection: String
    let version: UInt32
  }

  /// Whether a record has needed a key that this daemon did not have.
  package var lacksKeys: Bool { !missing.isEmpty }

  /// Whether one of the missing keys has arrived, so that a new listing would open more.
  package func wouldOpenMore(with keys: KeyRing) -> Bool {
    missing.contains {
      keys.key(.image(CollectionName(site: $0.site, name: $0.collection)), version: $0.version)
        != nil
    }
  }

  mutating func noteGrant(of file: FileEntry, in keys: KeyRing) {
    let name = CollectionName(site: file.site, stated: file.collection)
    if keys.current(.image(name)) != nil { granted[name.site, default: []].insert(name.name) }
  }

  /// Whether a grant has ended under which records were opened.
  func hasOpenedMore(than keys: KeyRing) -> Bool {
    granted.contains { site, names in
      names.contains { keys.current(.image(CollectionName(site: site, name: $0))) == nil }
    }
  }

  mutating func noteKeys(of record: ObjectRecord, missingIn keys: KeyRing) {
    for key in keys.missingKeys(for: record.rows, at: record.site) {
      guard missing.count < 1000, let name = key.name.collection,
        name.site.utf8.count + name.name.utf8.count < 200
      else { continue }
      missing.insert(MissingKey(site: name.site, collection: name.name, version: key.version))
    }
  }

  /// Returns whether the message ends a listing.
  mutating func follow(_ message: ObjectChanges) -> Bool {
    let next = message.position ?? ChangePosition()
    if message.startsAgain {
      (listing, isComplete, counts.isFull, missing) = (listing + 1, false, false, [])
    }
    (encodedPosition, storedFiles) = (next.encoded(), message.files)
    let wasListing = !exchange(&isComplete, with: next.listedThrough.isEmpty)
    wasComplete = wasComplete || isComplete
    return wasListing && isComplete
  }
}

/// What one record adds to the counts: a row of the table `records`.
struct RecordEntry {
  struct Flags: OptionSet {
    let rawValue: Int64

    static let searchable = Flags(rawValue: 1)
    static let withoutPictures = Flags(rawValue: 2)
    static let withheld = Flags(rawValue: 4)
    static let toEmbed = Flags(rawValue: 8)
    static let unopened = Flags(rawValue: 16)
    static let toRecode = Flags(rawValue: 32)
  }

  /// Of the record. An unchanged one is not indexed again.
  var digest: Int64
  /// The last listing that had the record.
  var listing: Int64
  /// The visible files.
  var files: Int
  var flags: Flags = []
  /// Pictures that cannot be decrypted.
  var failures = 0
  /// Only for an unopened record.
  var site = ""
  /// The hash of its study if the patient has objected, or 0.
  var withheldStudy: Int64 = 0
  /// The versions of the rows of the last record of this object that has opened wholly, encoded.
  var versions: [UInt8] = []

  var isReadable: Bool { failures == 0 && !flags.contains(.unopened) }

  /// - Parameter sign: 1 or -1.
  func add(to counts: inout IndexProgress.Counts, _ sign: Int) {
    if flags.contains(.searchable) {
      counts.searchable += sign * files
    } else {
      counts.others += sign * files
    }
    if flags.contains(.withoutPictures) { counts.withoutPictures += sign * files }
    if flags.contains(.withheld) { counts.withheld += sign }
    if flags.contains(.toRecode) { counts.toRecode += sign * files }
    if flags.contains(.toEmbed) { counts.toEmbed += sign * files }
    if flags.contains(.unopened) { counts.unopened[site, default: 0] += sign }
    if counts.unopened[site] == 0 { counts.unopened[site] = nil }
    if !isReadable { counts.unreadableRecords += sign }
    counts.unreadablePictures &+= UInt64(truncatingIfNeeded: sign * failures)
  }
}

extension IndexEngine {
  func entry(of id: ObjectID) throws -> RecordEntry? {
    try first(
      "SELECT digest, files, flags, failures, site, listing, versions FROM records WHERE id = ?",
      [.blob(id.bytes)]
    ) {
      RecordEntry(
        digest: $0.integer(0), listing: $0.integer(5), files: Int($0.integer(1)),
        flags: .init(rawValue: $0.integer(2)),
        failures: Int($0.integer(3)), site: $0.text(4), versions: $0.blob(6))
    }
  }

  func insert(_ entry: RecordEntry, of id: ObjectID) throws {
    let numbers = [
      entry.listing, entry.digest, Int64(entry.files), entry.flags.rawValue, Int64(entry.failures),
      entry.withheldStudy,
    ]
    try run(
      "INSERT INTO records VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)",
      [.blob(id.bytes)] + numbers.map(DatabaseValue.integer) + [
        .text(entry.site), .blob(entry.versions),
      ])
  }
}
