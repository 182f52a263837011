import Base
import BoundedCache
import ImagePipeline
import Messages

/// The records and descriptions that the masters have sent, as long as their objects are unchanged.
struct KnownObjects {
  /// Files of one object that one call can fetch.
  struct Run: Hashable, Sendable {
    let object: ObjectID
    let instance: UInt32
    var files: [FileID] = []
  }

  private struct Object {
    let series: SeriesID
    var files: [FileID: (file: ObjectFile, view: CaseView)] = [:]
    /// The pages with all files of the object, or empty if it was not listed.
    var pages: [CaseView] = []
    var runs: [Run] = []
    /// The time at which a viewer has entered each run, by the run's first file.
    var entered: [FileID: Instant] = [:]
    var bytes = 0

  }

  private let site: String
  private var objects = BoundedCache<ObjectID, Object>(capacityBytes: 128 << 20)
  /// The object with the own site's copy of each file.
  private var copies: [FileID: ObjectID] = [:]
  /// The object with another site's copy of each file. After any change an id may mean an own copy
  /// instead.
  private var foreignCopies: [FileID: ObjectID] = [:]
  /// A counter that rises with each report of changes. Read it before asking the masters.
  private(set) var revision: UInt64 = 0
  private var changes: [ObjectID: UInt64] = [:]
  /// The last revision at which any object may have changed.
  private var lastUnknownChange: UInt64 = 0

  private static let maximumChanges = 10_000
  /// The time for which a run is not read ahead again. A cache that cannot keep a run must not
  /// fetch it for each of its files.
  private static let lifeOfVisit = Duration.seconds(30)
  /// The estimated memory for a view's decoded summary and rows, besides the size of its record.
  private static let bytesOfView = 8 << 10

  init(site: String) { self.site = site }

  // MARK: Changes

  /// Forgets changed objects, and advances the revision.
  ///
  /// - Parameter ids: the objects, or nil for all.
  mutating func forget(_ ids: [ObjectID]?) {
    revision += 1
    foreignCopies = [:]
    for id in ids ?? objects.keys {
      if let object = objects.remove(id) { forgetCopies(in: object, id) }
      changes[id] = revision
    }
    guard ids == nil || changes.count > Self.maximumChanges else { return }
    changes = [:]
    lastUnknownChange = revision
  }

  func isUnchanged(_ id: ObjectID, since earlier: UInt64) -> Bool {
    (changes[id] ?? lastUnknownChange) <= earlier
  }

  private mutating func forgetCopies(in object: Object, _ id: ObjectID) {
    for file in object.files.keys where copies[file] == id { copies[file] = nil }
    for file in object.files.keys { foreignCopies[file] = nil }
  }

  /// Keeps the masters' answer, unless the object has changed since the revision `earlier`.
  ///
  /// - Parameters:
  ///   - views: records of one object. Invariant: not empty.
  ///   - isList: the views have all its files. Otherwise they answer a request by the ids of files.
  mutating func keep(_ views: [CaseView], isList: Bool, askedAt earlier: UInt64) {
    let id = views[0].id
    guard isUnchanged(id, since: earlier) else { return }
    let isOwn = views[0].record.site == site
    var object = objects.remove(id) ?? Object(series: views[0].lineage.series)
    for view in views {
      var isUsed = isList && object.pages.isEmpty
      for file in view.record.files {
        guard let fileID = FileID(file.fileID) else { continue }
        // Another site can claim any id, so only the masters say which copy is meant.
        if isOwn {
          copies[fileID] = id
        } else if !isList, revision == earlier {
          foreignCopies[fileID] = id
        }
        guard object.files[fileID] == nil else { continue }
        object.files[fileID] = (file, view)
        isUsed = true
      }
      if isUsed { object.bytes += 2 * view.record.encodedByteCount + Self.bytesOfView }
    }
    if isList, object.pages.isEmpty {
      object.pages = views
      object.runs = Self.runs(of: views)
    }
    for (id, evicted) in objects.insert(object, for: id, sizeBytes: object.bytes) {
      forgetCopies(in: evicted, id)
    }
  }

  // MARK: Reads

  mutating func file(_ id: FileID) -> (file: ObjectFile, view: CaseView)? {
    guard let object = copies[id] ?? foreignCopies[id] else { return nil }
    return objects.use(object)?.files[id]
  }

  func pages(of id: ObjectID) -> [CaseView]? {
    objects[id].flatMap { $0.pages.isEmpty ? nil : $0.pages }
  }

  // MARK: Reading ahead

  private static func runs(of views: [CaseView]) -> [Run] {
    var runs: [Run] = []
    var room: UInt64 = 0
    for view in views {
      for file in view.record.files where (1...FetchBatch.contentBytes).contains(file.sealedBytes) {
        guard let id = FileID(file.fileID) else { continue }
        if file.sealedBytes > room || runs.last?.files.count == FetchBatch.maximumFiles {
          runs.append(
            Run(object: view.id, instance: view.summary.instanceNumbers[Int(file.number)]))
          room = FetchBatch.contentBytes
        }
        room -= file.sealedBytes
        runs[runs.count - 1].files.append(id)
      }
    }
    return runs
  }

  /// Returns the run of a file and two runs on each side in its series, the nearest first. Returns
  /// none unless the object is listed and the viewer has just entered the run.

  mutating func runs(around file: FileID, in id: ObjectID) -> [Run] {
    guard let own = objects[id]?.runs.first(where: { $0.files.contains(file) }),
      objects[id]?.entered[own.files[0]].map({ $0 + Self.lifeOfVisit <= .now }) ?? true,
      let series = objects[id]?.series
    else { return [] }
    objects.update(id) { $0.entered[own.files[0]] = .now }
    let all = objects.values.filter { $0.series == series }.flatMap(\.runs).sorted {
      ($0.instance, $0.object) < ($1.instance, $1.object)
    }
    let at = all.firstIndex(of: own) ?? 0
    return [0, 1, -1, 2, -2].map { at + $0 }.filter(all.indices.contains).map { all[$0] }
  }
}
