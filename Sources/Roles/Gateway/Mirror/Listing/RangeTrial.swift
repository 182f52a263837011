import Base
import Dicom

/// Learns how wide a range of dates may be. A PACS may answer a question that it finds too wide
/// with success and no match, so an empty list counts only after a known study has tested its
/// width.
struct RangeTrial {
  private typealias Days = ClosedRange<Int>

  let lister: StudyLister
  /// The days on which studies are expected.
  let period: ClosedRange<Int>
  /// The hospital's today may be tomorrow in UTC.
  let today = min(
    Int(Runtime.clock.wallMilliseconds() / 86_400_000) + 1, PACSStudy.allDays.upperBound)

  /// The days before and after a known study that are tried, the most first.
  private static let reaches = [PACSStudy.allDays.count, 1830, 183, 15, 3, 1, 0]
  /// The widths of the ranges in which a first study is sought, and their number in a row.
  private static let searches = [
    (days: 3650, count: 6), (days: 365, count: 40), (days: 28, count: 120), (days: 7, count: 26),
    (days: 1, count: 31),
  ]

  /// Sets the lister's widest range, or its doubt.
  ///
  /// - Parameter all: the answer to the question for all studies.
  func run(after all: StudyLister.Answer) async throws {
    if let witness = all.sample.first(where: { $0.day != nil }) {
      return try await measure(with: witness)
    }
    let dated = try await ask(PACSStudy.allDays)
    guard dated.count == 0, dated.failure == nil else { return }
    guard let witness = try await search(), let day = witness.day else {
      guard all.count == 0 else { return }
      lister.habits.doubt =
        "the PACS lists no study for any range of dates that was tried; if it is not empty, let"
        + " it show its studies to this gateway, or begin the period on a day that has some"
      return
    }
    try await measure(with: witness)
    if try await limitsWidth(witness, on: day) { return }
    lister.habits.doubt =
      "the PACS answers wide questions with no match, perhaps whenever a list is too long, so a"
      + " busy day may look empty; raise its limits for C-FIND"
  }

  /// Returns whether the PACS hides a wide range although it can have no more matches than a narrow
  /// one that it answers. Otherwise it may limit the number of matches, which no width respects.
  private func limitsWidth(_ witness: PACSStudy, on day: Int) async throws -> Bool {
    let all = PACSStudy.allDays
    func hides(_ wide: Days, butNot narrow: Days, _ keys: DataSet) async throws -> Bool {
      guard try await ask(narrow, keys).marks.contains(witness.uid.hashValue) else { return false }
      let answer = try await ask(wide, keys)
      return answer.count == 0 && answer.failure == nil
    }
    // The future has no studies, and one patient has few.
    if day <= today, try await hides(day...all.upperBound, butNot: day...today, PACSStudy.keys) {
      return true
    }
    let patient = TextKey.patientID.value(of: witness)
    guard !patient.isEmpty, !patient.contains(where: "*?".contains) else { return false }
    return try await hides(all, butNot: day...day, PACSStudy.keys.with(.patientID, patient))
  }

  private func measure(with witness: PACSStudy) async throws {
    guard let day = witness.day else { return }
    for reach in Self.reaches {
      let days = ((day - reach)...(day + reach)).clamped(to: PACSStudy.allDays)
      // A limit may count months or years, whose lengths differ.
      let usable = days == PACSStudy.allDays ? days.count : days.count * 9 / 10
      lister.habits.widestRange = max(1, usable)
      let around = try await ask(days)
      if lister.mayBeCut(around) || around.marks.contains(witness.uid.hashValue) { return }
    }
  }

  /// Returns a dated study from ever narrower ranges, which begin today and at the period's ends.
  private func search() async throws -> PACSStudy? {
    let all = PACSStudy.allDays
    var ranges = period == all ? [] : [period]
    for (width, count) in Self.searches {
      for offset in stride(from: 0, to: width * count, by: width) {
        var firsts = [today - offset - width + 1]
        if period.upperBound < today { firsts.append(period.upperBound - offset - width + 1) }
        if period.lowerBound > all.lowerBound { firsts.append(period.lowerBound + offset) }
        ranges += firsts.map { $0...($0 + width - 1) }.filter(all.overlaps)
      }
    }
    for days in ranges {
      let dated = try await ask(days.clamped(to: all)).sample.filter { $0.day != nil }
      if let latest = dated.max(by: { $0.day ?? 0 < $1.day ?? 0 }) { return latest }
    }
    return nil
  }

  private func ask(_ days: Days, _ keys: DataSet = PACSStudy.keys) async throws
    -> StudyLister.Answer
  {
    try await lister.ask(dated: days, keys, atMost: StudyLister.trialMatches)
  }
}
