import Base
import Cases
import ClusterClient
import Messages
import SiteClient
import SiteMessages
import Terminal

/// The steps of an import that bring the rows of attachments.csv, in their order. Each can be
/// repeated.
struct AttachmentImport {
  var failures: [CommandFailure] = []
  let export: SiteExport
  let owner: Site
  /// The studies that lack a protection, as ``SiteExport/studyKeys`` names them.
  var unprotected: Set<String> = []
  /// The data sets that lack a case, by their ids.
  var incompleteSets: Set<[UInt8]> = []
  private(set) var pseudonymisedSets: Set<[UInt8]> = []

  init(_ export: SiteExport, at owner: Site) {
    self.export = export
    self.owner = owner
    for item in export.attachments {
      guard case .dataset(let set)? = item.value, set.pseudonymised else { continue }
      pseudonymisedSets.insert(set.id)
    }
  }

  /// Imports the decisions about devices and diagnoses. Throws if one fails, because no file may be
  /// stored without them.
  mutating func prepare() async throws {
    _ = try await take(export.attachments.filter { $0.isProtection && $0.subjects.isEmpty })
    if let failure = failures.first { throw failure }
    try await removeLeftCopies()
  }

  /// Withholds the studies whose files the objections name. Their present patients may not have
  /// objected: a study keeps the objection of a former one.
  mutating func withhold() async throws {
    let targets = export.withheldDigests.map { SubjectTarget(name: .fileDigest($0)) }
    let outcomes = try await owner.withhold(targets, onlyStudies: true)
    for (digest, outcome) in zip(export.withheldDigests, outcomes) {
      guard let failure = outcome.failure else { continue }
      failures.append(CommandFailure(failure.error, during: "recording an objection"))
      unprotected.insert(export.studyKeys[digest] ?? "")
    }
  }

  /// Imports the decisions about pictures and the doubts, and then ends the doubt that has kept
  /// these studies at the site since their upload.
  mutating func protect(_ outcomes: [UploadOutcome]) async throws {
    let failed = try await take(
      export.attachments.filter { $0.isProtection && !$0.subjects.isEmpty })
    unprotected.formUnion(failed.map { export.studyKeys[$0.subjects[0]] ?? "" })
    var digests = export.removed.map(\.digest)
    var studies: Set<[UInt8]> = []
    for outcome in outcomes where outcome.item.awaitsProtections {
      guard let study = outcome.stored?.studyID, studies.insert(study).inserted else { continue }
      digests.append(outcome.item.expectedDigest ?? [])
    }
    digests.removeAll { unprotected.contains(export.studyKeys[$0] ?? "") }
    try await owner.finishImport(of: digests)
    guard !unprotected.isEmpty else { return }
    failures.append(
      CommandFailure(
        .someFailed, "studies that lack a protection stay in doubt: \(unprotected.count)",
        advice: "remove the causes, and repeat the import"))
  }

  /// Imports the data sets, the waiting results, and all further attachments.
  mutating func finish() async throws {
    var cases: [Carried] = []
    var sets: [Dataset] = []
    var results: [CarriedResult] = []
    var others: [Carried] = []
    for item in export.attachments where !item.isProtection {
      switch item.value {
      case .datasetCase(let one)?: if !incompleteSets.contains(one.datasetID) { cases.append(item) }
      case .dataset(let set)?: sets.append(set)
      case .waitingResult(let result)?: results.append(result)
      case .removedFile?: break
      default: others.append(item)
      }
    }
    incompleteSets.formUnion(try await take(cases).compactMap(\.datasetID))
    for set in sets {
      guard !incompleteSets.contains(set.id) else {
        let problem = "the data set \(set.reference) is not imported, because it lacks cases"
        failures.append(CommandFailure(.someFailed, printable(problem)))
        continue
      }
      _ = try await take([Carried(value: .dataset(set))])
    }
    _ = try await take(others)
    results.sort {
      ($0.receivedAtMilliseconds, $0.position) < ($1.receivedAtMilliseconds, $1.position)
    }
    let changes = results.compactMap(\.change)
    for (change, outcome) in zip(changes, try await owner.label(changes)) {
      guard let failure = outcome.failure else { continue }
      var action = "importing a waiting result"
      if case .accession(let number)? = change.target?.name { action += " for \(number)" }
      failures.append(CommandFailure(failure.error, during: printable(action)))
    }
  }

  /// Sends attachments, notes the failures, and returns the attachments that have failed.
  mutating func take(_ items: [Carried]) async throws -> [Carried] {
    var failed: [Carried] = []
    for (item, outcome) in zip(items, try await owner.take(items)) {
      guard let failure = outcome.failure else { continue }
      failed.append(item)
      let file = item.subjects.first.map { " for the file with the SHA-256 \($0.hex)" } ?? ""
      failures.append(
        CommandFailure(failure.error, during: "importing \(AttachmentTable.fileName)\(file)"))
    }
    return failed
  }
}

extension Carried {
  /// The id of the set, if this is a case.
  var datasetID: [UInt8]? {
    if case .datasetCase(let one)? = value { one.datasetID } else { nil }
  }
}
