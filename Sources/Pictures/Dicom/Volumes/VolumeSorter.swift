/// Assigns the slices at repeated positions to volumes, by what their files state.
struct VolumeSorter {
  private typealias Fact = Repetition.Fact

  private let slices: [VolumeSlice]
  private let levels: [[Int]]
  private let files: [VolumeFile]
  /// The time of each slice. It is 0 for all unless all state one.
  private let seconds: [Double]
  /// The trigger time of each slice of a cine, and otherwise 0.
  private var phases: [Double]

  /// The complete volumes in their order, each with one slice of each position.
  private(set) var volumes: [[Int]] = []
  /// The facts that separate the volumes.
  private(set) var facts: [Repetition.Fact] = []
  private(set) var faults: [String] = []

  /// The facts of which a volume never has two values.
  private static let contrasts: [Fact] = [.part, .echoNumber, .echoTime, .bValue]
  /// The facts that separate volumes even if some positions lack one of their values.
  private static let counters: [Fact] = [.temporalPosition, .gradient, .spinLabel, .imageType]
  /// The facts that order the volumes. The time and the instance number follow.
  private static let ordering: [Fact] = [
    .part, .echoNumber, .echoTime, .temporalPosition, .acquisitionNumber, .philipsVolume,
    .spinLabel, .philipsPhase,
  ]
  private static let maximumFaults = 10

  /// - Parameter levels: the slices at each position, by their instance and frame numbers.
  init(_ slices: [VolumeSlice], levels: [[Int]], _ files: [VolumeFile]) {
    self.slices = slices
    self.levels = levels
    self.files = files
    let stated = slices.compactMap(\.repetition.seconds)
    let passesMidnight = (stated.max() ?? 0) - (stated.min() ?? 0) > 43_200
    seconds =
      stated.count == slices.count
      ? stated.map { passesMidnight && $0 < 43_200 ? $0 + 86_400 : $0 } : slices.map { _ in 0 }
    phases = slices.map { _ in 0 }
    var keys = [[Int]](repeating: [], count: slices.count)
    for fact in Fact.allCases {
      guard let classes = repeatedClasses(fact) ?? contrastClasses(fact) else { continue }
      facts.append(fact)
      for at in keys.indices { keys[at].append(classes[at]) }
    }
    var groups: [[Int]: [(level: Int, slice: Int)]] = [:]
    for (level, members) in levels.enumerated() {
      for slice in members { groups[keys[slice], default: []].append((level, slice)) }
    }
    for group in groups.values.sorted(by: { $0[0].slice < $1[0].slice }) {
      add(Dictionary(grouping: group, by: \.level).mapValues { $0.map(\.slice) })
    }
    let ranked = volumes.map { (rank: rank(of: $0), volume: $0) }
    volumes = ranked.sorted { $0.rank.lexicographicallyPrecedes($1.rank) }.map(\.volume)
    if faults.isEmpty { findMissingTimes() }
  }

  /// Numbers the values of a fact if the positions repeat them. Other facts, such as the time of a
  /// slice in its volume, follow the position.
  private func repeatedClasses(_ fact: Fact) -> [Int]? {
    guard slices.count > levels.count else { return nil }
    var numbers: [Repetition.Value?: Int] = [:]
    let classes = slices.map { slice in
      let value = slice.repetition.facts[fact]
      if numbers[value] == nil { numbers[value] = numbers.count }
      return numbers[value] ?? 0
    }
    guard numbers.count > 1 else { return nil }
    let found = levels.map { $0.map { classes[$0] }.sorted() }
    if found.allSatisfy({ $0 == found[0] }) { return classes }
    let isUneven = found.contains { $0.count != found[0].count }
    let whole = found.count { Set($0).count == numbers.count }
    return (isUneven || Self.counters.contains(fact)) && 2 * whole >= levels.count ? classes : nil
  }

  /// Numbers the clearly different values of a contrast, if there are several.
  private func contrastClasses(_ fact: Fact) -> [Int]? {
    guard Self.contrasts.contains(fact) else { return nil }
    let values = Set(slices.compactMap { $0.repetition.number(fact) }).sorted()
    var numbers: [Double?: Int] = [:]
    for (before, value) in zip(values, values.dropFirst()) {
      // Scanners state the effective time or b value, which can vary a little among slices.
      let slack = fact == .bValue ? 5 + value / 10 : fact == .echoTime ? value / 10 : 0
      numbers[value] = (numbers[before] ?? 0) + (value - before > slack ? 1 : 0)
    }
    guard numbers.values.contains(1) else { return nil }
    return slices.map { numbers[$0.repetition.number(fact)] ?? 0 }
  }

  /// Adds the volumes of slices that agree in all facts, or a fault.
  private mutating func add(_ group: [Int: [Int]]) {
    guard faults.count < Self.maximumFaults else { return }
    if isCine(Array(group.values)) {
      for at in group.values.joined() {
        phases[at] = slices[at].repetition.number(.triggerTime) ?? 0
      }
    }
    let own = levels.indices.map { (group[$0] ?? []).sorted { turn($0) < turn($1) } }
    let most = own.map(\.count).max() ?? 0
    guard let full = own.firstIndex(where: { $0.count == most }) else { return }
    let lacking = own.indices.filter { own[$0].count < most }
    if let first = lacking.first {
      let usual = own.filter { $0.count == most - 1 }.count
      let named = own[full].suffix(2).map { files.name(of: slices[$0]) }
      faults.append(
        most > 1 && 2 * usual > own.count
          ? "\(place(full)) has more pictures than the others, and they differ: "
            + named.joined(separator: " and ")
          : place(first) + (lacking.count > 1 ? " and \(lacking.count - 1) more are" : " is")
            + " missing in \(volumeName(own[full][0], repeats: most))")
      return
    }
    for (level, members) in own.enumerated() {
      guard let pair = zip(members, members.dropFirst()).first(where: { turn($0) == turn($1) })
      else { continue }
      faults.append(
        "\(place(level)) has different pictures, and nothing says to which volumes they belong: "
          + "\(files.name(of: slices[pair.0])) and \(files.name(of: slices[pair.1]))")
      return
    }
    let found = SliceLevels.volumes(of: own)
    volumes += found
    guard let unclear = zip(found, found.dropFirst()).first(where: { !isClear($0, $1) }) else {
      return
    }
    faults.append(
      "only instance numbers tell some volumes apart, and they follow no order, so the volume of "
        + "\(files.name(of: slices[unclear.0[0]])) may have slices of another one")
  }

  /// Whether the trigger times rise in similar steps at each position. The pulse changes them a
  /// little from one position to the next. In other scans they say nothing about the order.
  private func isCine(_ positions: [[Int]]) -> Bool {
    let steps = positions.flatMap { members in
      let times = members.map { slices[$0].repetition.number(.triggerTime) ?? 0 }.sorted()
      return zip(times.dropFirst(), times).map(-)
    }
    guard let least = steps.min(), let most = steps.max() else { return false }
    return least >= 5 && most < 2 * least
  }

  /// The order of the slices at one position that agree in all facts.
  private func turn(_ slice: Int) -> (seconds: Double, phase: Double, number: Int, frame: Int) {
    let number = files[slices[slice].file].instanceNumber ?? 0
    return (seconds[slice], phases[slice], number, slices[slice].frame)
  }

  /// Whether times or regular numbers show which slices belong to which of two volumes.
  private func isClear(_ first: [Int], _ second: [Int]) -> Bool {
    if zip(first, second).allSatisfy({ (seconds[$0], phases[$0]) < (seconds[$1], phases[$1]) }) {
      return true
    }
    let before = first.map { turn($0).number }
    let after = second.map { turn($0).number }
    return before.max() ?? 0 < after.min() ?? 0 || Set(zip(before, after).map(-)).count == 1
  }

  private func rank(of volume: [Int]) -> [Double] {
    let repetition = slices[volume[0]].repetition
    let last = turn(volume[0])
    let trigger = facts.contains(.triggerTime) ? repetition.number(.triggerTime) ?? 0 : last.phase
    return Self.ordering.filter(facts.contains).map { repetition.number($0) ?? 0 }
      + [last.seconds, trigger, Double(last.number), Double(last.frame)]
  }

  /// Finds whole volumes that a time series lacks, such as one file of several mosaics.
  private mutating func findMissingTimes() {
    let isMagneticResonance = files[slices[0].file].isMagneticResonance
    let counted: [Fact] = [.temporalPosition] + (isMagneticResonance ? [.acquisitionNumber] : [])
    var title = "instance number"
    var step = 1.0
    var numbers: [Double] = []
    if let fact = counted.first(where: facts.contains) {
      title = fact.title
      numbers = volumes.compactMap { slices[$0[0]].repetition.number(fact) }
    } else if isMagneticResonance, Set(facts).isSubset(of: [.bValue, .gradient]) {
      step = Double(Set(volumes.first?.map { slices[$0].file } ?? []).count)
      numbers = volumes.compactMap { $0.map { Double(turn($0).number) }.min() }
    }
    numbers = Set(numbers).sorted()
    let pairs = zip(numbers, numbers.dropFirst())
    guard 2 * pairs.count(where: { $1 - $0 == step }) >= numbers.count - 1 else { return }
    faults += pairs.filter { $1 - $0 >= 2 * step }.prefix(Self.maximumFaults).map {
      "a whole volume is missing between \(title) \($0.shortText) and \($1.shortText)"
    }
  }

  private func place(_ level: Int) -> String {
    let plane = slices[levels[level][0]].plane
    let depth = plane.map { $0.corner.dot($0.normal) } ?? 0
    return "slice \(level + 1) of \(levels.count) (at \(depth.shortText) mm)"
  }

  private func volumeName(_ slice: Int, repeats: Int) -> String {
    let values = facts.filter(Fact.described.contains).compactMap { fact -> String? in
      switch slices[slice].repetition.facts[fact] {
      case .number(let number): "\(fact.title) \(number.shortText)"
      case .text(let text): "\(fact.title) \(text.prefix(64))"
      default: nil
      }
    }
    return (repeats > 1 ? "one of \(repeats) volumes" : "the volume")
      + (values.isEmpty ? "" : " with \(values.joined(separator: ", "))")
      + ", to which \(files.name(of: slices[slice])) belongs"
  }
}

extension Repetition.Fact {
  fileprivate var title: String { rawValue.split(separator: "_").joined(separator: " ") }
}
