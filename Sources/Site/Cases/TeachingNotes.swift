import Messages
import SiteMessages

/// Decides which titles and notes of a list leave with its teaching pages.
///
/// They are free text, and can name anybody. So a text leaves by itself only if it could leave as a
/// diagnosis. No text leaves that names its patient.
package struct TeachingNotes: Sendable {
  private let isApproved: Bool
  /// What is known about the patient of each file: its metadata, once for each alias.
  private var patients: [[UInt8]: [FileMetadata]] = [:]
  /// The words of all names in the list's files, and their ids, in the form of ``words(in:)``.
  private var telling: Set<String> = []

  /// - Parameters:
  ///   - files: the list's files, with their names.
  ///   - isApproved: whether the person who exports vouches for the texts.
  package init(of files: [FileEntry], isApproved: Bool) {
    self.isApproved = isApproved
    for file in files {
      guard let metadata = file.metadata else { continue }
      var forms = [metadata]
      for alias in file.patient?.aliases ?? [] {
        let stated = DicomAttributes(
          patientID: alias.id, patientName: alias.name, birthDate: alias.birthDate)
        forms.append(FileMetadata(dicom: stated))
      }
      patients[file.fileID] = forms
      for form in forms {
        let dicom = form.dicom ?? DicomAttributes()
        let names = Self.words(in: "\(dicom.patientName) \(dicom.referringPhysician)")
        // An id such as CT-0417 begins with the modality.
        let ids = Self.words(in: (form.patientIDs + [dicom.accession]).joined(separator: " "))
        telling.formUnion(names.filter { $0.contains(where: \.isLetter) && $0.count > 2 })
        telling.formUnion(ids.filter { $0.count(where: \.isNumber) > 3 })
      }
    }
  }

  /// Whether a text may leave.
  ///
  /// - Parameter file: the file of the text's entry, or nil for the name of the list.
  package func admits(_ text: String, on file: [UInt8]?) -> Bool {
    let own = file.map { patients[$0] } ?? patients.values.flatMap { $0 }
    guard let own, !own.contains(where: { $0.namesPatient(text) }) else { return false }
    if Self.sentences(in: text).allSatisfy({ Diagnosis.isKnown($0) }) { return true }
    return isApproved && telling.isDisjoint(with: Self.words(in: text))
  }

  /// Splits a text at its lines and full stops, but not beside a number, as in a date.
  private static func sentences(in text: String) -> [String] {
    var sentences: [String] = []
    let lines: String = (text + " ").replacing(". ", with: "\n")
    for line in lines.split(whereSeparator: \.isNewline) {
      guard let first = line.first(where: { !$0.isWhitespace }) else { continue }
      let last: Character? = sentences.last?.last(where: { $0.isLetter || $0.isNumber })
      if !sentences.isEmpty, first.isNumber || last?.isNumber == true {
        sentences[sentences.count - 1] += ". " + String(line)
      } else {
        sentences.append(String(line))
      }
    }
    return sentences
  }

  /// Returns the words of a text in a form that is equal for the usual spellings of a name.
  private static func words(in text: String) -> [String] {
    text.split { !$0.isLetter && !$0.isNumber }.map {
      $0.contains(where: \.isNumber)
        ? $0.lowercased() : PatientTraits(name: String($0), birthDate: "", sex: "").nameKey
    }
  }
}
