import Dicom
import Messages
import RPC

extension HL7Result {
  /// The most codes whose meanings become labels. The report has the meanings in any case.
  private static let maximumMeanings = 16

  /// The labels that state the result's diagnosis and reports.
  package var labels: [Label] {
    let source = isPathology ? "pathology" : "report"
    let systems = Set(codes.map(\.system))
    let meanings = codes.count <= Self.maximumMeanings ? codes.map(\.meaning) : []
    var labels = codes.map { Label(key: Label.diagnosis, value: $0.value) }
    labels += meanings.map { Label(key: Label.words, value: $0.shortened(toBytes: 200)) }
    labels += [
      Label(key: Label.system, value: systems.count == 1 ? codes[0].system : ""),
      Label(key: Label.source, value: source), Label(key: Label.date, value: date),
      Label(key: Label.withdrawn, value: withdraws ? "yes" : ""),
    ]
    let id = "\(source) \(order)"
    return labels.filter { !$0.value.isEmpty }
      + reports.map { report in
        let edition = ReportEdition(
          id: report.isAddendum ? ReportEdition.addendumID(of: id) : id, date: date,
          status: ReportStatus(report.status))
        return Label(key: Label.report, value: report.text, edition: edition)
      }
  }
}

extension ReportStatus {
  fileprivate init(_ status: HL7Result.Report.Status) {
    self =
      switch status {
      case .preliminary: .preliminary
      case .final: .final
      case .corrected: .corrected
      case .withdrawn: .withdrawn
      }
  }
}
