import ImagePipeline
import ImageTestSupport
import Keys
import Messages

extension PlainRow {
  /// The first version of a subject's labels.
  init(_ labels: [Label], of subject: Subject, parent: [UInt8] = []) {
    self = PlainRow(RowName(.labels, subject.bytes)).next(by: Command(.label, by: "anna"))
    facts.parent = parent
    content.labels = labels
  }
}

extension TestObject {
  func view(at site: String = "main") throws -> CaseView {
    try CaseView(answer(), keys: TestImages.keys(site: site))
  }

  /// Opens the first file.
  func opened(keys: KeyRing = TestImages.keys()) throws -> OpenedFile {
    let record = try answer()
    return try CaseView(record, keys: keys).open(record.files[0])
  }

  mutating func label(_ subject: Subject, _ labels: KeyValuePairs<String, String>) {
    rows.removeAll { $0.name == RowName(.labels, subject.bytes) }
    let parent = subject.level == .file ? lineage.series.bytes : []
    rows.append(PlainRow(.init(labels), of: subject, parent: parent))
  }
}
