import Base
import Dicom
import ImagePipeline
import Messages
import SiteMessages
import SiteRules

extension Draft {
  /// Returns what tells the pseudonym of arriving files from that of a stranger with the same
  /// Patient ID and birth date, or nothing if their patient was the first with these values
  /// (docs/formats/pseudonym.md#keyed-values).
  ///
  /// The draft must have placed the files' study.
  package func namesake(for files: FileMetadata, in lineage: Lineage) async throws -> [UInt8] {
    guard let dicom = files.dicom else { return [] }
    let stated = Patient(id: dicom.patientID, birthDate: dicom.birthDate)
    guard !stated.id.isEmpty else { return [] }
    // All files of a study have one pseudonym, whatever staff have decided since the first. Only
    // the correction of a twin's study must not take that of the other twin.
    let record = self[.patient(lineage.patient)].value(PatientRecord.self) ?? PatientRecord()
    let isOwn = record.misnaming(of: files) != .values
    let stored = found.objects(of: .study(lineage.study)).map(\.common)
      .filter { !isOwn || record.misnaming(of: $0) != .values }
    if let earlier = stored.first(where: { $0.patient == files.patient && $0.dicom != nil }) {
      return earlier.namesake
    }
    let first = naming.patientID(stated, in: lineage.study)
    guard first != lineage.patient else { return [] }
    let register = PatientRegister(self)
    try await register.load([first])
    let isTaken =
      register[first] != nil || register.hasStudies(first) || surveys[first.bytes]?.erased == true
    return isTaken && register.survivor(of: first) != lineage.patient ? lineage.patient.bytes : []
  }
}
