import Base
import Cases
import Messages
import RPC
import Similarity
import SiteMessages

/// Collects the series of a listing, and ranks them by how likely their labels or files are wrong
/// (docs/design/search.md#doubtful-labels).
struct QualityReview: Sendable {
  private struct Member {
    var row: QualityRow
    let patient: UInt64
    /// The mean embedding of its key slices, with their encoder and one descriptor.
    let look: (embedding: Embedding, encoder: UInt8, descriptor: Descriptor)?
  }

  private let key: String
  private var members: [Member] = []
  private var patients: [[UInt8]: UInt64] = [:]
  private var keys: [String: Int] = [:]
  private var unembedded: UInt64 = 0
  private let cancelled = Locked(false)
  private var copies = NearCopies()
  /// The file and the frame number of each picture in `copies`.
  private var pictures: [(fileID: [UInt8], frameNumber: UInt32)] = []

  static let maximumSeries = 50_000
  /// The score of a gap. Some series are thinned out on purpose.
  static let gapScore = 0.9
  /// The number of pictures from which on each further series adds only a few.
  private static let manyPictures = 100_000
  /// The least doubt for which a label is an issue.
  private static let leastDoubt = 0.2
  /// The least isolation of an outlier.
  private static let leastIsolation = 2.5
  private static let shownNeighbours = 6
  private static let shownKeys = 32

  init(key: String) { self.key = key }

  /// Returns the subjects that a request names, or nil if its filter selects.
  static func subjects(of request: QualityRequest) throws(RPCError) -> [Subject]? {
    guard request.ids.count <= maximumSeries else { throw tooMany }
    return request.ids.isEmpty ? nil : request.ids.compactMap(Subject.init)
  }

  private static var tooMany: RPCError {
    RPCError(.invalidArgument, "a review takes at most \(maximumSeries) series; add a filter")
  }

  mutating func add(_ series: Series) throws(RPCError) {
    guard members.count < Self.maximumSeries else { throw Self.tooMany }
    let central = series.central
    let labels = series.labels.filter { $0.box == nil && $0.key != Label.report }
    for key in Set(labels.map(\.key)) { keys[key, default: 0] += 1 }
    let isOfFile = labels.contains { $0.key == key && $0.level == .file }
    // No single id reaches the labels of several files.
    let hasTarget = series.isOwn && (!isOfFile || series.files == 1)
    let row = QualityRow(
      subject: QualityCase(
        seriesID: central.seriesID, patientID: central.patientID, fileID: central.fileID,
        values: labels.values(of: key)), issues: series.issues,
      labelTarget: !hasTarget ? [] : isOfFile ? central.fileID : central.seriesID)
    let owner = central.patientID.isEmpty ? central.seriesID : central.patientID
    let patient = patients[owner] ?? UInt64(patients.count)
    patients[owner] = patient
    let entries = series.pictures.map(\.entry)
    let look = entries.first.flatMap { first in
      let alike = entries.filter { $0.place.encoder == first.place.encoder }
      return Embedding(meanOf: alike.compactMap(\.embedding)).map {
        (embedding: $0, encoder: first.place.encoder, descriptor: first.descriptor)
      }
    }
    if look == nil, !entries.isEmpty { unembedded += 1 }
    for picture in series.pictures.prefix(pictures.count < Self.manyPictures ? 64 : 2) {
      let entry = picture.entry
      copies.add(
        entry.descriptor, embedding: entry.embedding, encoder: entry.place.encoder,
        item: members.count, person: Int(patient))
      pictures.append((picture.fileID, entry.frame &+ 1))
    }
    members.append(Member(row: row, patient: patient, look: look))
  }

  /// Returns a row for each series, the highest scores first. It takes up to a minute.
  func result() async throws -> (rows: [QualityRow], summary: QualitySummary) {
    let result = await withTaskCancellationHandler {
      await blocking { ranked() }
    } onCancel: {
      cancelled.withLock { $0 = true }
    }
    try Task.checkCancellation()
    return result
  }

  private func isCancelled() -> Bool { cancelled.withLock { $0 } }

  private func ranked() -> (rows: [QualityRow], summary: QualitySummary) {
    var review = self
    var summary = QualitySummary(
      series: UInt64(members.count), unembedded: unembedded,
      keys: Array(Self.mostFrequent(keys).prefix(Self.shownKeys)))
    review.findCopies()
    // Embeddings of different encoders cannot be compared. The order of the ids decides the folds.
    let embedded = members.indices.filter { members[$0].look != nil }.sorted {
      subject($0).seriesID.lexicographicallyPrecedes(subject($1).seriesID)
    }
    let groups = Dictionary(grouping: embedded) { members[$0].look?.encoder ?? 0 }
    for (_, group) in groups.sorted(by: { $0.key < $1.key }) {
      let known = review.judgeLabels(of: group, &summary)
      review.findOutliers(among: group, known)
    }
    let rows = review.members.map { member in
      var row = member.row
      row.issues.sort { $0.scoreMillionths > $1.scoreMillionths }
      row.scoreMillionths = max(row.scoreMillionths, row.issues.first?.scoreMillionths ?? 0)
      return row
    }
    return (rows.sorted { $0.scoreMillionths > $1.scoreMillionths }, summary)
  }

  private func subject(_ member: Int) -> QualityCase {
    members[member].row.subject ?? QualityCase()
  }

  private static func mostFrequent(_ counts: [String: Int]) -> [String] {
    counts.sorted { ($1.value, $0.key) < ($0.value, $1.key) }.map(\.key)
  }

  /// Gives each series its surest copy as an issue.
  private mutating func findCopies() {
    var seen: Set<Int> = []
    for pair in copies.pairs() {
      let sides = [(pair.first, pair.firstPicture), (pair.second, pair.secondPicture)]
      // One row for a pair is enough, and that of a third copy names one of these two.
      guard let own = sides.firstIndex(where: { !seen.contains($0.0) }) else { continue }
      seen.formUnion([pair.first, pair.second])
      let shown = sides.map { member, picture in
        var found = subject(member)
        found.fileID = pictures[picture].fileID
        found.frameNumber = pictures[picture].frameNumber
        return found
      }
      members[sides[own].0].row.subject = shown[own]
      members[sides[own].0].row.issues.append(
        QualityIssue(
          .copy, score: pair.isSame ? 0.99 : 0.9 * (1 - Double(pair.ratio)),
          "another patient has \(pair.isSame ? "the same" : "nearly the same") picture",
          others: [shown[1 - own]]))
    }
  }

  /// Compares the labels of a group with its pictures. Returns the neighbourhood that it has
  /// computed, if that covers the whole group.
  private mutating func judgeLabels(of group: [Int], _ summary: inout QualitySummary)
    -> Neighbourhood?
  {
    let labelled = group.filter { subject($0).values.count == 1 }
    let classes = Dictionary(grouping: labelled) { subject($0).values[0].lowercased() }.filter {
      Set($1.map { members[$0].patient }).count >= LabelDoubts.fewestPatients
    }
    let kept = Self.mostFrequent(classes.mapValues(\.count)).prefix(Head.maximumClasses)
    guard kept.count >= 2 else { return nil }
    let values = kept.map { name in
      let spellings = (classes[name] ?? []).map { (subject($0).values[0], 1) }
      return Self.mostFrequent(Dictionary(spellings, uniquingKeysWith: +))[0]
    }
    let numbers = Dictionary(uniqueKeysWithValues: zip(kept, 0...))
    let cases = labelled.compactMap { at -> (member: Int, picture: LabelledPicture)? in
      guard let look = members[at].look, let label = numbers[subject(at).values[0].lowercased()]
      else { return nil }
      let picture = LabelledPicture(
        embedding: look.embedding, descriptor: look.descriptor, patient: members[at].patient,
        label: label)
      return (at, picture)
    }
    let doubts = LabelDoubts(cases.map(\.picture), classes: kept.count, isCancelled: isCancelled)
    if isCancelled() { return nil }
    summary.values += values.filter { !summary.values.contains($0) }
    summary.compared += UInt64(cases.count)
    for (at, (member, picture)) in cases.enumerated() {
      let verdict = doubts.verdicts[at]
      members[member].row.suggested = values[verdict.suggested]
      members[member].row.scoreMillionths = QualityIssue.millionths(verdict.doubt)
      if verdict.suggested == picture.label { summary.agreeing += 1 }
      guard verdict.suggested != picture.label, verdict.doubt >= Self.leastDoubt else { continue }
      let near = doubts.neighbourhood.neighbours[at].map { cases[$0.index] }
      let same = near.count { $0.picture.label == picture.label }
      let issue = QualityIssue(
        .label, score: verdict.doubt,
        "the pictures suggest \(values[verdict.suggested]); \(same) of the \(near.count) nearest "
          + "cases \(same == 1 ? "has" : "have") \(values[picture.label])",
        others: near.prefix(Self.shownNeighbours).map { subject($0.member) })
      members[member].row.issues.append(issue)
    }
    return cases.count == group.count ? doubts.neighbourhood : nil
  }

  private mutating func findOutliers(among group: [Int], _ known: Neighbourhood?) {
    let neighbourhood =
      known
      ?? Neighbourhood(
        group.compactMap { members[$0].look?.embedding },
        patients: group.map { members[$0].patient }, isCancelled: isCancelled
      )
    for (at, isolation) in neighbourhood.isolation.enumerated()
    where isolation >= Self.leastIsolation {
      let near = neighbourhood.neighbours[at].prefix(Self.shownNeighbours)
      let issue = QualityIssue(
        .outlier, score: 1 - 0.8 * Self.leastIsolation / isolation,
        "the picture is unlike all others in this selection",
        others: near.map { subject(group[$0.index]) })
      members[group[at]].row.issues.append(issue)
    }
  }
}
