import Dicom
import DicomNetwork
import Messages

/// The answer to one C-FIND.
struct Matches {
  /// The matches, by their UIDs.
  private(set) var found: [String: DataSet] = [:]
  /// The date and the patient of each match, if the matches are studies.
  private(set) var listed: [String: ListedStudy] = [:]
  private(set) var count = 0
  /// The number of matches without a usable UID.
  private(set) var unusable = 0
  /// The status with which the PACS has given up.
  private(set) var failure: Status?

  private static let maximum = 100_000
  private static let kept: [DicomTag] = [
    .studyTime, .seriesDescription, .relatedSeries, .relatedInstances,
  ]

  init(of tag: DicomTag, _ keys: DataSet, over peer: Association) async throws {
    var query = keys
    query.set(tag, "")
    do {
      try await peer.call(Command(.find, Syntax(SOPClass.find)), query) { match in
        count += 1
        guard count <= Self.maximum else {
          throw AssociationError.violation("more than \(Self.maximum) matches")
        }
        guard let uid = match.string(tag), DicomUID.isUsable(uid) else {
          unusable += 1
          return
        }
        // Keep only a few short attributes, because a match may be large.
        var short = DataSet()
        for tag in Self.kept { short.set(tag, String(match.string(tag)?.prefix(64) ?? "")) }
        found[uid] = short
        if tag == .studyUID { listed[uid] = ListedStudy(match, uid: uid) }
      }
    } catch AssociationError.status(let status) { failure = status }
  }

  /// Whether the PACS may have more matches than it has sent. A round number is suspect, because
  /// archives choose such numbers as their limits.
  ///
  /// - Parameters:
  ///   - stated: the number that the PACS has named one level above.
  ///   - limit: the length at which it has cut another list.
  func isCut(of stated: Int?, limit: Int?) -> Bool {
    if failure != nil || unusable > 0 { return true }
    if let stated, stated > 0 { return count < stated }
    return count == limit || count > 0 && (count % 10 == 0 || count % 25 == 0)
  }
}

/// The studies of one day. If a list may be cut, both halves of its time are asked again.
struct StudiesOfDay {
  let date: String
  private(set) var studies: [String: DataSet] = [:]
  private(set) var listed: [String: ListedStudy] = [:]
  /// The length at which the PACS has cut a list.
  private(set) var limit: Int?
  /// Whether the PACS may have more studies than were found.
  private(set) var isCut = false
  /// The length of the longest list so far. A shorter list is complete.
  private var longest = 2
  private var queries = 0

  private static let wholeDay = 0...86_399
  private static let maximumQueries = 2000

  init(date: String) { self.date = date }

  mutating func find(over peer: Association) async throws {
    try await find(in: Self.wholeDay, over: peer)
    // A query for a range of times never finds a study without a time.
    guard let limit else { return }
    if studies.count <= limit || studies.values.contains(where: { Self.second(of: $0) == nil }) {
      isCut = true
    }
  }

  private mutating func find(in seconds: ClosedRange<Int>, over peer: Association) async throws {
    let range = [seconds.lowerBound, seconds.upperBound].map { second in
      String(
        String(1_000_000 + second / 3600 * 10_000 + second / 60 % 60 * 100 + second % 60)
          .dropFirst())
    }
    let time = seconds == Self.wholeDay ? "" : "\(range[0])-\(range[1]).999999"
    var keys = DataSet([.level: "STUDY", .studyDate: date, .studyTime: time, .relatedSeries: ""])
    for tag in ListedStudy.keys { keys.set(tag, "") }
    let list = try await Matches(of: .studyUID, keys, over: peer)
    queries += 1
    if list.unusable > 0 { isCut = true }
    // A PACS may refuse a long list at once. If it also refuses a short range of time, it has
    // another reason.
    if let failure = list.failure, list.count == 0, seconds.count < 300 {
      throw AssociationError.status(failure)
    }
    let isNews = list.found.keys.contains { studies[$0] == nil }
    if list.failure != nil, list.count > 0 { limit = list.count }
    if isNews, seconds != Self.wholeDay, !studies.isEmpty, limit == nil { limit = longest }
    studies.merge(list.found) { $1 }
    listed.merge(list.listed) { $1 }
    longest = max(longest, list.count)
    guard list.failure != nil || list.count == longest else { return }
    let times = list.found.values.compactMap(Self.second).sorted()
    guard seconds.count > 1, times.allSatisfy(seconds.contains), queries < Self.maximumQueries,
      !times.isEmpty || list.failure != nil
    else {
      if list.isCut(of: nil, limit: limit) { isCut = true }
      return
    }
    // The median gets a range of its own, because many studies may have the same time.
    let middle = times.isEmpty ? seconds.lowerBound + seconds.count / 2 : times[times.count / 2]
    for part in [
      seconds.lowerBound..<middle, middle..<middle + 1, middle + 1..<seconds.upperBound + 1,
    ]
    where !part.isEmpty {
      try await find(in: ClosedRange(part), over: peer)
    }
  }

  private static func second(of study: DataSet) -> Int? {
    guard let text = study.string(.studyTime)?.filter({ $0 != ":" }).prefix(while: { $0 != "." }),
      text.count >= 2, let number = UInt32((text + "0000").prefix(6))
    else { return nil }
    return min(Int(number / 10_000 * 3600 + number / 100 % 100 * 60 + number % 100), 86_399)
  }
}

extension DicomTag {
  static let level = DicomTag(0x0008, 0x0052, .cs)
}
