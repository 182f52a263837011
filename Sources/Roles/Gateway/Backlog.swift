/// The order in which spooled objects go to the owner.
struct Backlog {
  static let concurrency = 4

  /// The refused copies of each instance.
  private(set) var refused: [String: [SpoolEntry]] = [:]
  /// What they take of the quota, by calling title.
  private(set) var refusedBytes: [String: UInt64] = [:]
  private var waiting: ArraySlice<SpoolEntry> = []
  private var running: [SpoolEntry] = []
  /// The number of waiting and running copies of each instance.
  private var copies: [String: Int] = [:]

  var count: Int { waiting.count + running.count }
  var oldestSeconds: UInt64 { (running + waiting.prefix(1)).map(\.ageSeconds).max() ?? 0 }

  /// The oldest objects that are not refused.
  func pending(_ count: Int) -> [SpoolEntry] {
    Array((running + waiting.prefix(count)).sorted { $0.number < $1.number }.prefix(count))
  }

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

  /// Starts the oldest object that overtakes no copy of itself. A note overtakes nothing.
  mutating func next() -> SpoolEntry? {
    guard running.count < Self.concurrency else { return nil }
    var blocked = Set(running.map(\.instance))
    for (index, entry) in zip(waiting.indices, waiting) {
      let isFirst = index == waiting.startIndex
      guard blocked.insert(entry.instance).inserted,
        entry.kind != .note || isFirst && running.allSatisfy({ $0.number > entry.number })
      else { continue }
      running.append(isFirst ? waiting.removeFirst() : waiting.remove(at: index))
      return entry
    }
    return nil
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

  /// Removes refused objects; all if no number is given. Leaves those with a pending copy.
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
