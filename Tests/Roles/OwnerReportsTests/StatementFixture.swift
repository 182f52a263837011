import Base
import Cases
import Dicom
import ImagePipeline
import Messages
import OwnerCore
import OwnerTestSupport
import RPC
import SiteClient
import SiteMessages
import SiteRules
import Testing

/// Results for Anna's study 1, and what becomes of them.
extension OwnerFixture {
  /// Imports an HL7 result for the accession number A1.
  @discardableResult
  func result(
    _ text: String, status: String = "F", date: String = "20260201",
    patient: String = "100||Albers^Anna", order: String = "A1"
  ) async throws -> LabelResult {
    let fields = String(repeating: "|", count: 15) + "A1||||\(date)|||\(status)"
    let message =
      "MSH|^~\\&|||||\(date)||ORU^R01|1|P|2.5\rPID|||\(patient)\rOBR|1||\(order)\(fields)\r"
      + "OBX|1|TX|x||\(text)||||||\(status)\r"
    let rows = try LabelFile(Array(message.utf8), named: "", .init()).rows
    return try await LabelImport(rows, at: site).run(isPreview: false).results[0]
  }

  /// Stores a corrected copy of study 1 under a new Study Instance UID.
  func refile(under person: Person) async throws -> StoreReply {
    try await store(slice(1, person.with([.studyUID: "1.9.1", .accession: "B1"])))
  }

  /// The values of a key that apply to the files of a study.
  func values(_ key: String, in study: StoreReply) async throws -> [String] {
    try await listed(.id(study.studyID)).flatMap { $0.metadata?.labels.values(of: key) ?? [] }
  }

  func openDoubts(of study: StoreReply) async throws -> [StudyDoubt] {
    let id = try #require(StudyID(study.studyID))
    return try await network.site().row(.doubts(id)).value(StudyDoubts.self)?.open ?? []
  }

  /// The texts that staff read before they decide.
  func waitingTexts(at study: StoreReply) async throws -> [String] {
    let id = try #require(StudyID(study.studyID))
    let draft = try Draft(at: owner, .background())
    var texts: [String] = []
    for doubt in try await openDoubts(of: study) {
      texts += try await owner.handler(for: doubt)?.waiting(for: doubt, of: id, in: draft) ?? []
    }
    return texts
  }

  /// Decides the study's first doubt, and returns the command.
  @discardableResult
  func decideStatements(of study: StoreReply, accepting: Bool) async throws -> [UInt8] {
    let id = try #require(StudyID(study.studyID))
    let doubt = try #require(await openDoubts(of: study).first)
    return try await Committer(.identify, at: owner, .background()).run { draft in
      try await draft.load([id.bytes], .samples)
      try await draft.end(doubt, of: id, accepting: accepting)
      return []
    }.command
  }

  /// The command that has written the study's row last.
  func lastCommand(of study: StoreReply) async throws -> [UInt8] {
    try await network.site().row(RowName(.study, study.studyID)).command?.bytes ?? []
  }

  /// Erases what a name stands for, and lets the owner purge.
  @discardableResult
  func erase(_ name: SubjectTarget.Name) async throws -> ErasureOutcome {
    let found = try await ask(ImageOwnerMethods.findErasureSubjects, SubjectTarget(name: name))
    let outcome = try await network.carryOut(
      ErasureOrder(subjectIDs: found.subjectIDs, patients: found.erasedPatients))
    try await daemon.purge()
    return outcome
  }

  func rowCount(of type: RowType) async throws -> Int {
    var request = ReadRowsRequest(selection: .type(type.number))
    request.withVersions = true
    return try await owner.rows.read(request, .background()).rows.count
  }

  /// The texts of the reports that holds keep, according to the history.
  func heldTexts(of id: [UInt8]? = nil) async throws -> [String] {
    let selection = ChangeSelection(target: id.map { SubjectTarget(name: .id($0)) })
    return try await history(selection).map(\.change).filter { $0.hasPrefix("a legal hold keeps") }
      .map { String($0.drop { $0 != ":" }.dropFirst(2)) }.sorted()
  }
}
