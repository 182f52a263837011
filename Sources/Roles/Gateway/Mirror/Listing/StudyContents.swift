import Dicom
import DicomNetwork
import Messages
import SiteMessages

/// The series and instances that a PACS lists for one study
/// (docs/operate/mirror.md#how-studies-are-found).
struct StudyContents: Sendable {
  /// Why a list may lack entries.
  struct Doubt: Sendable {
    let text: String
    /// The number of entries that the whole list has at least.
    let least: Int
    /// Whether the list would grow with the PACS. Only then a move confirms it for later.
    var showsGrowth = false
  }

  struct Series: Sendable {
    var instances: Set<String> = []
    var stated: Int?
    /// The listed values of the series, without any UID.
    var values = ListedSeries()
    /// The listed Instance Numbers, by the UIDs of their instances.
    var numbers: [String: Int] = [:]
    var doubt: Doubt?
    /// A number for all of the above before any move, or nil if it is not taken yet.
    var listedFingerprint: Int?
    /// Whether the PACS lists none of its instances. Some archives refuse the level IMAGE.
    var isUnlisted = false
    /// The number of its objects if it is complete by its count alone, and otherwise 0.
    var counted = 0

    var count: Int { instances.count + counted }

    /// A number that changes with the listed instances and values, within this process.
    var fingerprint: Int {
      [values.encoded().hashValue, instances.hashValue, numbers.hashValue].hashValue
    }

    /// Returns the series with some of its instances, as the owner compares it.
    func listed(as uid: String, with some: [String]) -> ListedSeries {
      var listed = values
      listed.seriesUid = uid
      listed.instanceUids = some
      listed.isCounted = isUnlisted
      listed.instanceNumbers = some.map { UInt32(exactly: numbers[$0] ?? 0) ?? 0 }
      return listed
    }
  }

  /// The series by their UIDs.
  var series: [String: Series] = [:]
  /// The doubt about the list of series.
  var doubt: Doubt?

  var count: Int { series.values.reduce(0) { $0 + $1.count } }

  /// The series that belong into the archive, in order.
  var stored: [(uid: String, series: Series)] {
    series.filter { !$0.value.values.isAnswer }.map { (uid: $0.key, series: $0.value) }
      .sorted { $0.uid < $1.uid }
  }
}

/// Lists the series and instances of studies.
struct ContentsLister {
  private typealias Doubt = StudyContents.Doubt

  private struct Level {
    let name: String
    let uid: DicomTag
    let number: DicomTag

    static let series = Level(name: "series", uid: .seriesUID, number: .seriesNumber)
    static let image = Level(name: "objects", uid: .instanceUID, number: .instanceNumber)
  }

  private struct Entry {
    let number: Int?
    let stated: Int?
    let values: ListedSeries
  }

  private struct Answer {
    var entries: [String: Entry] = [:]
    var count = 0
    var hasUnusable = false
    /// Why the answer has ended early, or nil if it has not.
    var failure: String?

    var numbers: Set<Int> { Set(entries.values.compactMap(\.number)) }

    /// Whether the entries have different numbers without a hole.
    var isConsecutive: Bool {
      let all = numbers
      return all.count == entries.count && (all.max() ?? 0) - (all.min() ?? 0) + 1 == all.count
    }

    /// Whether archives choose such a length as their limit.
    var isRound: Bool {
      count >= 10 && (count % 10 == 0 || count % 25 == 0 || count.nonzeroBitCount == 1)
    }
  }

  private let link: PACSLink
  private let habits: ListingHabits
  /// The length of the longest list at each level. A limit can be no lower.
  private var longest: [String: Int] = [:]

  private static let maximumMatches = 200_000
  /// How many unused numbers in a row end the search for further entries.
  private static let longestHole = 32

  init(_ link: PACSLink, _ habits: ListingHabits) {
    self.link = link
    self.habits = habits
  }

  /// Lists a study.
  ///
  /// - Parameter earlier: an earlier result. Only series that may have grown are listed again.
  mutating func contents(of study: PACSStudy, after earlier: StudyContents? = nil) async throws
    -> StudyContents
  {
    let keys = ListedSeries.keys.with(.studyUID, study.uid)
    var contents = StudyContents()
    let all = try await list(.series, keys, stated: study.statedSeries)
    contents.doubt = all.doubt
    for (uid, entry) in all.entries.sorted(by: { $0.key < $1.key }) {
      if let known = earlier?.series[uid], known.doubt == nil, known.stated == entry.stated,
        known.instances.count == entry.stated, known.values == entry.values
      {
        contents.series[uid] = known
        continue
      }
      let keys = DataSet([.level: "IMAGE", .studyUID: study.uid, .seriesUID: uid])
      let own = try await list(.image, keys, stated: entry.stated)
      contents.series[uid] = StudyContents.Series(
        instances: Set(own.entries.keys), stated: entry.stated, values: entry.values,
        numbers: own.entries.compactMapValues(\.number), doubt: own.doubt,
        isUnlisted: own.entries.isEmpty)
    }
    if let stated = study.statedInstances, stated > contents.count, contents.doubt == nil,
      contents.series.values.allSatisfy({ $0.doubt == nil })
    {
      contents.doubt = StudyContents.Doubt(
        text: "the PACS states \(stated) objects, but lists \(contents.count)",
        least: contents.series.count)
    }
    return contents
  }

  private mutating func list(_ level: Level, _ keys: DataSet, stated: Int?) async throws -> (
    entries: [String: Entry], doubt: StudyContents.Doubt?
  ) {
    var answer = try await ask(level, keys)
    let first = answer.count
    longest[level.name] = max(longest[level.name] ?? 0, first)
    var least = max(stated ?? 1, answer.failure == nil ? first : first + 1)
    func result(_ text: String?, showsGrowth: Bool = false) -> ([String: Entry], Doubt?) {
      (answer.entries, text.map { Doubt(text: $0, least: least, showsGrowth: showsGrowth) })
    }
    if answer.hasUnusable {
      least = max(least, first)
      return result("the PACS lists \(level.name) without a usable UID")
    }
    let isAtLimit = first == habits.limit
    if least <= first {
      let isLongest = first >= 2 && first == longest[level.name] && stated != first
      guard isLongest || isAtLimit else { return result(nil) }
      if try await hasMore(than: answer, level, keys) {
        least = first + 1
      } else {
        let isNumbered = answer.numbers.count == first
        let isOpen =
          isAtLimit || (isNumbered ? !answer.isConsecutive && answer.isRound : first >= 5)
        guard stated != first, isOpen else { return result(nil) }
        return result(
          "the PACS may have cut its list of \(first) \(level.name)",
          showsGrowth: answer.isConsecutive || !isAtLimit && !answer.isRound)
      }
    }
    let isUsable = try await completeByNumbers(&answer, level, keys, stated: stated, least: least)
    let count = answer.entries.count
    if count >= least, count == stated {
      // The stated number may be too low.
      guard try await hasMore(than: answer, level, keys) else { return result(nil) }
      least = count + 1
    }
    if let stated, count < stated {
      return result("the PACS states \(stated) \(level.name), but lists \(count)")
    }
    let status = answer.failure.map { " (\($0))" } ?? ""
    return result(
      count == 0
        ? "the PACS lists no \(level.name)\(status)"
        : "the PACS has cut its list of \(level.name)\(status)",
      showsGrowth: isUsable && count > first && count != stated)
  }

  /// Asks for numbers that a list lacks, and for some that two entries may share. Returns whether
  /// one of them finds a further entry.
  private func hasMore(than answer: Answer, _ level: Level, _ keys: DataSet) async throws -> Bool {
    let numbers = answer.numbers
    guard let lowest = numbers.min(), let highest = numbers.max() else { return false }
    let holes = ((lowest - 1)...highest).lazy.filter { $0 >= 0 && !numbers.contains($0) }.prefix(8)
    for number in [highest + 1, lowest, highest] + Array(holes) {
      let found = try await ask(level, keys, number: number)
      if found.entries.keys.contains(where: { answer.entries[$0] == nil }) { return true }
    }
    return false
  }

  /// Asks for one Series Number or Instance Number after the other, and adds the entries. Returns
  /// whether the PACS has matched each number.
  private func completeByNumbers(
    _ answer: inout Answer, _ level: Level, _ keys: DataSet, stated: Int?, least: Int
  ) async throws -> Bool {
    // With a stated count, the sum shows whether two entries share a number.
    let isCounted = stated == least
    let known = answer.numbers
    let starts = known.union([0]).filter { $0 >= 0 }.sorted()
    var number = 0
    for start in starts {
      number = max(number, start)
      var hole = 0
      while hole < Self.longestHole, number < 1 << 31 {
        if isCounted, answer.entries.count >= least { return true }
        defer { number += 1 }
        if isCounted, known.contains(number) {
          hole = 0
          continue
        }
        let found = try await ask(level, keys, number: number)
        guard found.failure == nil, !found.hasUnusable,
          found.entries.values.allSatisfy({ $0.number == number }),
          answer.entries.count <= Self.maximumMatches
        else { return false }
        answer.entries.merge(found.entries) { $1 }
        hole = found.count == 0 ? hole + 1 : 0
      }
    }
    return true
  }

  private func ask(_ level: Level, _ keys: DataSet, number: Int? = nil) async throws -> Answer {
    var answer = Answer()
    let query = keys.with(level.uid, "").with(level.number, number.map(String.init) ?? "")
    let parents = [DicomTag.studyUID, .seriesUID].compactMap { tag in
      keys.string(tag).map { (tag: tag, uid: $0) }
    }
    func take(_ match: DataSet) throws {
      answer.count += 1
      guard answer.count <= Self.maximumMatches else {
        throw AssociationError.violation("more than \(Self.maximumMatches) matches")
      }
      guard let uid = match.string(level.uid), DicomUID.isUsable(uid),
        parents.allSatisfy({ match.string($0.tag) ?? $0.uid == $0.uid })
      else {
        answer.hasUnusable = true
        return
      }
      answer.entries[uid] = Entry(
        number: match.integer(level.number), stated: match.statedCount(.relatedInstances),
        values: level.uid == .seriesUID ? ListedSeries(match) : ListedSeries())
    }
    do {
      let status = try await link.find(query, match: take)
      answer.failure = status.map { "status \($0)" }
    } catch {
      // One study on which a PACS fails must not stop the others. A silent PACS does.
      guard RemotePACS.isFaultOfAnswer(error), error as? AssociationError != .timeout,
        !Task.isCancelled
      else { throw error }
      answer.failure = "\(error)"
    }
    // A PACS may list an object once for each of its copies.
    if !answer.hasUnusable, answer.count != habits.limit { answer.count = answer.entries.count }
    return answer
  }
}
