import Base
import Enrollment
import ImagePipeline
import Keys
import Messages
import SQLite
import SiteMessages

/// The state of an index: the counts of its files, and its position in the masters' stream of
/// changes.
package struct IndexProgress: Codable, Sendable {
  /// The numbers of files, pictures and records in an index, by their state.
  package struct Counts: Codable, Sendable {
    /// The number of indexed files that a similarity search can find.
    package var searchable = 0
    /// The number of indexed files that a similarity search cannot find, because they have no
    /// descriptor that can be decrypted.
    package var others = 0
    /// The number of indexed files that have no picture, such as reports. They also count in
    /// `others`.
    package var withoutPictures = 0
    /// The number of pictures whose descriptors cannot be decrypted.
    package var unreadablePictures: UInt64 = 0
    /// The number of records in the index that cannot be decrypted, or that have a picture whose
    /// descriptor cannot be decrypted.
    package var unreadableRecords = 0
    /// The number of records that cannot be opened completely, by the name of their site.
    package var unopened: [String: Int] = [:]
    /// The number of searchable files whose hash codes come from another model than the index uses.
    package var toRecode = 0
    /// The number of searchable files that still lack the embeddings of the encoder that the index
    /// uses.
    package var toEmbed = 0
    /// Whether the index has left records out, because it has reached its limit of 1,000,000
    /// records that cannot be decrypted.
    package var isFull = false
    /// The number of indexed objects that are withheld from use: the patient has objected, or a row
    /// is damaged so that an objection cannot be ruled out.
    package var withheld = 0

    package init() {}
  }

  package internal(set) var counts = Counts()
  /// The number of stored files that the masters have stated in their last message to the index.
  package private(set) var storedFiles: UInt64 = 0
  /// Whether the index is completely filled. To fill an index, the masters list all objects, and
  /// they may later start such a listing again. The value is true if the latest listing has arrived
  /// to its end.
  package private(set) var isComplete = false
  /// Whether the index has ever received a listing of all objects from the masters to its end.
  package private(set) var wasComplete = false
  /// The number of the present listing.
  private(set) var listing: Int64 = 0
  var lastSeries: UInt32 = 0
  var labels = LabelLedger()
  /// The keys that records of this listing have needed, but that the daemon did not have.
  private var missing: Set<MissingKey> = []
  /// The collections of other sites that this listing has opened, by site.
  private var granted: [String: Set<String>] = [:]
  private var encodedPosition: [UInt8] = []

  package init() {}

  /// The position in the masters' stream of changes from which the index continues.
  package var position: ChangePosition {
    (try? ChangePosition(decoding: encodedPosition)) ?? ChangePosition()
  }

  private struct MissingKey: Codable, Hashable {
    let site: String
    let collection: String
    let version: UInt32
  }

  /// Whether a record could not be decrypted because this daemon lacked its key, since the masters
  /// last began to list all objects for the index.
  package var lacksKeys: Bool { !missing.isEmpty }

  /// Returns whether `keys` has a key that was missing when a record was indexed. If so, filling
  /// the index again from the masters would decrypt more records.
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

  /// Notes that an object has changed.
  ///
  /// - Parameters:
  ///   - record: the object's new record, or nil if the object is gone.
  ///   - series: the number of the series that had the object, or nil for a new object.
  ///   - before: the counts before the change.
  mutating func noteChange(to record: OpenedRecord?, inSeries series: UInt32?, since before: Counts)
  {
    let isInDoubt = record?.object.common.doubts.isEmpty == false
    let isLoss = counts.searchable < before.searchable || counts.withheld > before.withheld
    labels.noteChange(losing: isLoss || isInDoubt ? series : nil)
  }

  /// Advances the position by a message, and returns whether the message ends a listing.
  mutating func follow(_ message: ObjectChanges) -> Bool {
    let next = message.position ?? ChangePosition()
    if message.startsAgain {
      listing = listing + 1
      isComplete = false
      counts.isFull = false
      missing = []
    }
    encodedPosition = next.encoded()
    storedFiles = message.files
    let wasListing = !exchange(&isComplete, with: next.listedThrough.isEmpty)
    wasComplete = wasComplete || isComplete
    return wasListing && isComplete
  }
}

/// The part of the index's counts that comes from one record: a row of the table `records`.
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

  /// The digest of the record. An unchanged record is not indexed again.
  var digest: Int64
  /// The last listing that had the record.
  var listing: Int64
  /// The number of visible files.
  var files: Int
  var flags: Flags = []
  /// The number of pictures that cannot be decrypted.
  var failures = 0
  /// The site of a record that does not open, and otherwise empty.
  var site = ""
  /// The hash of the record's study if the patient has objected, or 0.
  var withheldStudy: Int64 = 0
  /// The versions of the rows of the last record of this object that has opened wholly, encoded.
  var versions: [UInt8] = []

  var isReadable: Bool { failures == 0 && !flags.contains(.unopened) }

  /// Adds the entry to the counts, or subtracts it.
  ///
  /// - Parameter sign: 1 to add, -1 to subtract.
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
