import Dicom
import Messages
import SiteMessages

/// Objects of one series that are not in the archive as the PACS lists them, and why.
struct Difference: Sendable {
  /// The causes, with their names in a proof (docs/formats/proof.md).
  enum Cause: String, Sendable, CaseIterable {
    case notListed = "not_listed"
    case notFetched = "not_fetched"
    case notSent = "not_sent"
    case waiting, refused, dropped, unreadable, outdated, differs, misplaced
    case erasureInDoubt = "erasure_in_doubt"
    case listedDifferently = "listed_differently"
    case erased, removed

    /// Whether the mirror is complete in spite of such objects.
    var isAccepted: Bool { [.listedDifferently, .erased, .removed].contains(self) }

    var text: String {
      switch self {
      case .notListed: "the PACS may have further objects"
      case .notFetched: "not fetched yet"
      case .notSent: "the PACS lists it, but does not send it"
      case .waiting: "it waits in the gateway's spool"
      case .refused: "the archive has refused it; see 'sfmedir admin pacs status'"
      case .dropped: "it has arrived, but is not stored; see 'sfmedir admin pacs status'"
      case .unreadable: "the stored file is damaged, or cannot be read"
      case .outdated: "the PACS lists other values, and its copy is not fetched yet"
      case .differs:
        "the PACS's file has other content, which the archive does not take; see 'sfmedir admin"
          + " pacs status'"
      case .misplaced: "the PACS lists it under another patient, study or series than it states"
      case .erasureInDoubt: "it may be of an erased patient"
      case .listedDifferently: "the PACS lists other values than its own file states"
      case .erased: "officers have erased it here"
      case .removed: "a person has removed it here"
      }
    }
  }

  let cause: Cause
  /// The Series Instance UID, or empty if the whole study is meant.
  var series = ""
  /// The SOP Instance UIDs, as far as they are known.
  var instances: [String] = []
  var count = 0
  var detail = ""

  var text: String { detail.isEmpty ? cause.text : "\(cause.text) (\(detail))" }

  /// Returns a number for the difference of one instance, or for an empty UID that of its list.
  fileprivate func mark(of instance: String) -> Int {
    [series, instance, cause.isAccepted ? "accepted" : ""].hashValue
  }
}

/// The result of comparing one study.
struct StudyOutcome: Sendable {
  let uid: String
  /// The study's day, or nil if it has no valid date.
  let day: Int?
  /// The numbers of series and objects that the PACS lists, without the gateway's own answers.
  var series = 0
  var objects = 0
  var ownAnswers = 0
  /// The number of series whose listed objects are all readable, and the number of such objects.
  var readableSeries = 0
  var readable = 0
  /// The number of objects that were missing or outdated at first, and how many of them are stored.
  var missing = 0
  var fetched = 0
  /// The number of objects whose contents equal those in the PACS.
  var compared = 0
  /// The number of stored objects that the comparison of contents has corrected.
  var corrected = 0
  var differences: [Difference] = []
  /// Why the PACS may have refiled this study or another one, or nil if nothing suggests it.
  var suspicion: Suspicion?
  /// The UIDs of all listed instances, if the comparison was asked for them.
  var instanceUIDs: [String] = []
  var hasWrongCounts = false
  /// A number that changes with all that the PACS has listed of the study.
  var stamp = 0
  /// What the study adds to the numbers of listed studies, and of those that are wholly readable.
  var studies = 1
  var readableStudies = 0

  init(_ study: PACSStudy) {
    uid = study.uid
    day = study.day
  }

  /// The differences that keep the study from being complete.
  var faults: [Difference] { differences.filter { !$0.cause.isAccepted } }

  /// The counts without the lists, which a long comparison keeps for each study.
  struct Counts: Sendable {
    fileprivate let numbers: [Int]
    /// The marks of the differences, except for those of erased objects.
    fileprivate let named: Set<Int>
    fileprivate let hasFaults: Bool
  }

  private static var numbers: [WritableKeyPath<StudyOutcome, Int>] {
    [
      \.studies, \.series, \.objects, \.ownAnswers, \.readableStudies, \.readableSeries, \.readable,
      \.compared,
    ]
  }

  var counts: Counts {
    let named = differences.filter { $0.cause != .erased }.flatMap { difference in
      (difference.instances.isEmpty ? [""] : difference.instances).map(difference.mark)
    }
    return Counts(
      numbers: Self.numbers.map { self[keyPath: $0] }, named: Set(named),
      hasFaults: !faults.isEmpty)
  }

  /// Returns what this second result for a study adds to the first one.
  func change(since earlier: Counts) -> StudyOutcome {
    var change = self
    for (number, value) in zip(Self.numbers, earlier.numbers) { change[keyPath: number] -= value }
    change.differences = differences.compactMap { difference in
      if difference.cause == .erased { return nil }
      if difference.instances.isEmpty {
        return earlier.named.contains(difference.mark(of: "")) ? nil : difference
      }
      var new = difference
      new.instances.removeAll { earlier.named.contains(difference.mark(of: $0)) }
      new.count = new.instances.count
      return new.count == 0 ? nil : new
    }
    if earlier.hasFaults { change.missing = change.faults.reduce(fetched) { $0 + $1.count } }
    return change
  }

  func count(of cause: Difference.Cause) -> Int {
    differences.reduce(0) { $1.cause == cause ? $0 + $1.count : $0 }
  }

  var message: ComparedStudy {
    let faults = faults
    var problems: [String] = []
    for text in faults.map(\.text) where !problems.contains(text) { problems.append(text) }
    return ComparedStudy(
      studyUid: uid, date: day.map { CalendarDay(number: $0).text } ?? "",
      instances: UInt64(clamping: objects), missing: UInt64(missing), fetched: UInt64(fetched),
      erased: UInt64(count(of: .erased)), removed: UInt64(count(of: .removed)),
      problem: problems.prefix(3).joined(separator: "; "),
      isCut: faults.contains { $0.cause == .notListed })
  }
}
