import Dicom
import Messages
import SiteMessages

extension FileMetadata {
  /// Whether the file's pseudonymised form was made by rules that change meanings or keep true
  /// dates (docs/formats/pseudonym.md#forms-of-the-first-release).
  package var hasOutdatedForm: Bool {
    dicom != nil && staysAtSite.isEmpty && formRules < Pseudonymiser.rules
  }
}

extension FormsRenewed: TypedValue {
  public static let rowType = RowType(13, of: FormsRenewed.self, history: .none)

  /// The token of a series without outdated forms, and without a check that has misread its
  /// colours. A new series has it in its derived row.
  package static let mark = rowType.mark(ofVersion: Int(Pseudonymiser.rules) + 1)
}
