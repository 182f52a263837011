import Base

/// The order in which spooled objects go to the owner.
struct Backlog {
  static let concurrency = 4
  /// The most objects in one stream. This bounds the work under the lock, and what a failure
  /// repeats.
  private static let streamFiles = 2048

  /// The most bytes in one stream. A series waits for its end only up to this size, so that it
  /// cannot fill the spool.
  private let streamBytes: Int

  /// The refused copies of each instance.
  private(set) var refused: [String: [SpoolEntry]] = [:]
  /// The bytes of the quota that refused objects take, by calling title.
  private(set) var refusedBytes: [String: UInt64] = [:]
  private var waiting: ArraySlice<SpoolEntry> = []
  private(set) var running: [SpoolEntry] = []
  /// The number of waiting and running copies of each instance.
  private var copies: [String: Int] = [:]
  /// The series that may get more objects, with the last arrival and the files and bytes that wait.
  private var arriving: [String: (last: Instant, files: Int, bytes: Int)] = [:]

  init(spoolBytes: UInt64) { streamBytes = Int(min(256 << 20, spoolBytes / 8)) }

  var count: Int { waiting.count + running.count }
  var oldestSeconds: UInt64 {
    let oldest: Duration? = (running + waiting.prefix(1)).map(\.age).max()
    return (oldest ?? .zero).wholeMilliseconds / 1000
  }

  /// Returns the oldest objects that are not refused.
  func pending(_ count: Int) -> [SpoolEntry] {
    Array((running + waiting.prefix(count)).sorted { $0.number < $1.number }.prefix(count))
  }

  var entries: [SpoolEntry] { running + waiting + refused.values.joined() }

  func isPending(_ instance: String) -> Bool { copies[instance] != nil }

  mutating func add(_ entry: SpoolEntry) {
    guard entry.refusal == nil else {
      refused[entry.instance, default: []].append(entry)
      refusedBytes[entry.title, default: 0] += entry.sizeBytes + Spool.overheadBytes
      return
    }
    waiting.append(entry)
    copies[entry.instance, default: 0] += 1
  }

  /// Takes the series and the refusals of entries that can be read now.
  mutating func unlock(_ entries: [SpoolEntry]) {
    let opened = Dictionary(entries.map { ($0.number, $0) }) { $1 }
    func unlocked(_ entry: SpoolEntry) -> SpoolEntry {
      guard var new = opened[entry.number] else { return entry }
      if entry.refusal != SpoolEntry.lockedRefusal { new.refusal = entry.refusal }
      return new
    }
    waiting = waiting.map(unlocked)[...]
    refused = refused.mapValues { $0.map(unlocked) }
  }

  /// Holds the objects of this series back until they fill a stream, or until
  /// ``endSeries(quietSince:)``.
  mutating func expectMore(like entry: SpoolEntry, at now: Instant) {
    guard let series = entry.series else { return }
    let before = arriving[series] ?? (now, 0, 0)
    arriving[series] = (now, before.files + 1, before.bytes + Int(entry.sizeBytes))
  }

  func isHeldBack(_ series: String) -> Bool {
    arriving[series].map { $0.files < Self.streamFiles && $0.bytes < streamBytes } == true
  }

  /// Stops holding back the series without an object since `time`. Returns whether other series are
  /// still held back.
  mutating func endSeries(quietSince time: Instant) -> Bool {
    arriving = arriving.filter { $0.value.last > time }
    return !arriving.isEmpty
  }

  /// Stops holding back the series of one move, and lets them share a stream. The owner then
  /// commits small series together.
  mutating func endSeries(_ uids: Set<String>) {
    for uid in uids { arriving[uid] = nil }
    let joining = uids.subtracting(running.compactMap(\.series))
    guard joining.count > 1, let first = joining.min() else { return }
    for at in waiting.indices where waiting[at].series.map(joining.contains) == true {
      waiting[at].series = first
    }
  }

  /// Starts the oldest object that overtakes no copy of its instance, with others of its series,
  /// and returns them. A key object note overtakes no object.
  mutating func next() -> [SpoolEntry] {
    var held = Set(running.compactMap(\.series))
    guard held.count + running.count(where: { $0.series == nil }) < Self.concurrency else {
      return []
    }
    held.formUnion(arriving.keys.filter(isHeldBack))
    var blocked = Set(running.map(\.instance))
    var batch: [SpoolEntry] = []
    var room = streamBytes
    for (index, entry) in zip(waiting.indices, waiting) {
      let isFirst = index == waiting.startIndex
      guard blocked.insert(entry.instance).inserted, !entry.isLocked,
        entry.series.map(held.contains) != true,
        entry.kind != .note || isFirst && running.allSatisfy({ $0.number > entry.number }),
        batch.first.map({ ($0.series ?? "", $0.title) == (entry.series ?? "", entry.title) })
          != false
      else { continue }
      guard batch.isEmpty || entry.sizeBytes <= room else { break }
      batch.append(entry)
      room -= Int(entry.sizeBytes)
      guard entry.series != nil, batch.count < Self.streamFiles else { break }
    }
    if let series = batch.first?.series {
      arriving[series]?.files -= batch.count
      arriving[series]?.bytes -= streamBytes - room
    }
    let numbers = Set(batch.map(\.number))
    if waiting.prefix(batch.count).allSatisfy({ numbers.contains($0.number) }) {
      waiting.removeFirst(batch.count)
    } else {
      waiting.removeAll { numbers.contains($0.number) }
    }
    running += batch
    return batch
  }

  /// Lets running objects wait again, in the order of their arrival.
  mutating func putBack(_ entries: [SpoolEntry]) {
    let numbers = Set(entries.map(\.number))
    running.removeAll { numbers.contains($0.number) }
    waiting = (entries + waiting).sorted { $0.number < $1.number }[...]
  }

  mutating func finish(_ entry: SpoolEntry) {
    running.removeAll { $0.number == entry.number }
    copies[entry.instance] = copies[entry.instance].flatMap { $0 > 1 ? $0 - 1 : nil }
    if entry.refusal != nil { add(entry) }
  }

  /// Removes objects that wait, or that run and whose task has ended.
  mutating func takePending(where isTaken: (UInt64) -> Bool) -> [SpoolEntry] {
    let taken = (running + waiting).filter { isTaken($0.number) }
    waiting.removeAll { isTaken($0.number) }
    for entry in taken { finish(entry) }
    return taken
  }

  /// Removes and returns these refused objects, or all if no number is given. Objects with a
  /// pending copy stay.
  mutating func takeRefused(_ numbers: Set<UInt64>) -> [SpoolEntry] {
    let taken = refused.values.joined().filter {
      (numbers.isEmpty || numbers.contains($0.number)) && !isPending($0.instance)
    }
    for entry in taken { forget(refused: entry) }
    return taken.sorted { $0.number < $1.number }
  }

  mutating func forget(refused entry: SpoolEntry) {
    refused[entry.instance]?.removeAll { $0.number == entry.number }
    if refused[entry.instance] == [] { refused[entry.instance] = nil }
    refusedBytes[entry.title]? -= entry.sizeBytes + Spool.overheadBytes
    if refusedBytes[entry.title] == 0 { refusedBytes[entry.title] = nil }
  }
}
