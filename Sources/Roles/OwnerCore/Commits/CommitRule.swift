import Base
import ImagePipeline
import Messages
import RPC
import SiteMessages

/// What must happen with the changes of stored data, whichever method or job makes them. The steps
/// stand in the order in which a change meets them.
///
/// The owner holds its rules, so a rule takes the owner from the draft and does not hold it. A job
/// that only wants to hear of commits observes ``Owner/commits`` instead.
package protocol CommitRule: Sendable {
  /// Returns the ids and tokens of the typed rows that the lookup of an upload must bring along.
  ///
  /// - Parameter file: any one of the arriving files.
  func typedNames(forStoring file: FileMetadata, in series: SeriesID, _ naming: SiteNaming)
    -> [[UInt8]]

  /// Throws if files of a study must stay although a rejection note declares them expired.
  func checkExpiry(of study: StudyID, in draft: Draft) async throws

  /// Drafts what follows from the files of an upload, before their object is sealed.
  ///
  /// - Parameter replaced: the number of stored files of the series whose place they take.
  func add(_ files: [PreparedFile], to series: SeriesID, replacing replaced: Int, in draft: Draft)

  /// Brings up to date what the gate knows about a loaded series, before it is asked again.
  func refresh(_ series: SeriesID, in draft: Draft) async throws

  /// Drafts what follows from all other changes of the draft.
  ///
  /// - Parameter record: the object that is stored with the draft.
  func complete(_ draft: Draft, storing record: ObjectRecord?, for action: RowAction) async throws

  /// Runs before each commit is sent.
  func willSend(_ commit: CommitSummary) async

  /// Runs after each commit was sent. That holds after an error too, because the commit may have
  /// succeeded.
  func didSend(_ commit: CommitSummary)

  /// Returns a better error for the masters' refusal of these rows, or nil.
  func explain(_ refusal: RPCError, of rows: [PlainRow], in draft: Draft) async -> RPCError?

  /// Makes the further commits that follow from a draft which was committed.
  func followUp(_ draft: Draft, storing record: ObjectRecord?, by committer: Committer) async throws

  /// Does the long work that a command has left to a job, so that its caller sees the result.
  func conclude(_ draft: Draft) async throws
}

extension CommitRule {
  package func typedNames(forStoring file: FileMetadata, in series: SeriesID, _ naming: SiteNaming)
    -> [[UInt8]]
  { [] }

  package func add(
    _ files: [PreparedFile], to series: SeriesID, replacing replaced: Int, in draft: Draft
  ) {}

  package func checkExpiry(of study: StudyID, in draft: Draft) async throws {}
  package func refresh(_ series: SeriesID, in draft: Draft) async throws {}

  package func complete(_ draft: Draft, storing record: ObjectRecord?, for action: RowAction)
    async throws
  {}

  package func willSend(_ commit: CommitSummary) async {}
  package func didSend(_ commit: CommitSummary) {}

  package func explain(_ refusal: RPCError, of rows: [PlainRow], in draft: Draft) async -> RPCError?
  { nil }

  package func followUp(_ draft: Draft, storing record: ObjectRecord?, by committer: Committer)
    async throws
  {}

  package func conclude(_ draft: Draft) async throws {}
}

/// One commit, as rules and jobs see it.
package struct CommitSummary: Sendable {
  package private(set) var rows: [PlainRow] = []
  /// The object that an upload stores.
  package private(set) var record: ObjectRecord?
  /// The series that has files already, and gets another object with pictures.
  package private(set) var grownSeries: SeriesID?
  /// The series of which files are removed or restored.
  package private(set) var seriesWithOtherFiles: [SeriesID] = []

  package init(_ rows: [PlainRow], storing record: ObjectRecord?, in draft: Draft) {
    self.rows = rows
    self.record = record
    seriesWithOtherFiles = rows.filter {
      $0.name.kind == .object && $0.facts.removed != draft.before($0.name).facts.removed
    }.compactMap { SeriesID($0.facts.parent) }
    guard let record, !record.pictures.isEmpty else { return }
    let series = draft[RowName(.object, record.objectID)].facts.parent
    if draft.found.counts(series).files > 0 { grownSeries = SeriesID(series) }
  }

  /// Describes a commit that only puts stored files of a series into another object.
  package init(regrouping series: SeriesID) { grownSeries = series }
}

extension Owner {
  /// Sends a commit between the rules' steps for that, and announces it if it succeeds.
  package func sending<Value>(_ commit: CommitSummary, by send: () async throws -> Value)
    async rethrows -> Value
  {
    let rules = commitRules
    for rule in rules { await rule.willSend(commit) }
    defer { for rule in rules { rule.didSend(commit) } }
    let value = try await send()
    commits.post(commit)
    return value
  }
}
