import Base
import Cases
import Messages

extension CaseView {
  /// Returns the stored labels of the patient, the study and the series, and those of `file` if it
  /// is given, each with its level.
  public func storedLabels(of file: FileID? = nil) -> [Label] {
    levels(of: file).flatMap { $0 }.filter { !$0.isTextOfFile }
  }

  /// Returns the labels that an export writes for a file: the stored labels of all levels. If the
  /// file itself names no patient, a label `patient` with the Patient ID of its study is added.
  public func exportedLabels(of file: FileID?) -> [Label] {
    labels().filter { $0.key == Label.patient && $0.level == .unspecified } + storedLabels(of: file)
  }

  /// Returns the labels that apply to `file`, or to the series if `file` is nil. If several levels
  /// have a key, the narrowest one wins: file before series, series before study, and study before
  /// patient. Of diagnoses, the latest valid one wins.
  public func labels(of file: FileID? = nil) -> [Label] {
    var levels = levels(of: file)
    let own = file == nil ? [] : levels.removeLast()
    // A report of the whole study must not hide the text of a file that is a report itself.
    levels += [text(ofFileWith: own), own.filter { !$0.isTextOfFile }]
    return levels.reduce(patientLabels) { $0.overridden(by: $1) }
  }

  /// Returns the reports by which a search finds a file. The text of a file that is a report itself
  /// hides none of them.
  public func reports(of file: FileID?) -> [Label] {
    let applying = labels(of: file).filter(\.isReport)
    guard applying.contains(where: \.isTextOfFile) else { return applying }
    let wider = levels(of: nil).reduce([Label]()) { $0.overridden(by: $1) }
    return applying + wider.filter { $0.isReport && !applying.contains($0) }
  }

  /// Returns the text of a structured report or a PDF. Format 1 has cut it, and has not read its
  /// predecessors, so a job may have put a better one among the labels of the file.
  private func text(ofFileWith own: [Label]) -> [Label] {
    if let text = own.first(where: \.isTextOfFile) { return [text.at(.unspecified)] }
    return (summary.common?.labels ?? []).map { stored in
      var label = stored
      if label.isReport, label.edition == nil {
        label.edition = ReportEdition(id: summary.common?.dicom?.instanceUid ?? "", status: .ofFile)
        if stored.mayBeCut { label.value += Label.reportHeadMark }
      }
      return label
    }
  }
}
