import Base
import Messages
import SiteMessages

/// Writes omissions.csv: what an export lacks, or has painted or damaged (docs/formats/export.md).
///
/// The table is passed on with the export. So it has only fixed texts, paths of the export and the
/// archive's own ids, and not even those for withheld patients.
package struct OmissionTable {
  package static let fileName = "omissions.csv"
  package static let columns = ["outcome", "reason", "files", "id", "case", "path", "explanation"]

  private var lines: [[String]] = []
  private var withheldFiles: UInt64 = 0

  package init() {}

  package var isEmpty: Bool { lines.isEmpty && withheldFiles == 0 }

  package var bytes: [UInt8] {
    let withheld = Self.line(Omission(reason: .withheld, files: withheldFiles))
    return ([Self.columns] + (withheldFiles == 0 ? [] : [withheld]) + lines).flatMap {
      CSVWriter.line($0)
    }
  }

  package mutating func add(_ omission: Omission) {
    guard omission.reason != .withheld else {
      withheldFiles = withheldFiles.addingClamped(omission.files)
      return
    }
    lines.append(Self.line(omission))
  }

  package mutating func add(painted file: FileEntry, at path: String) {
    lines.append([
      "painted", "text", "1", file.fileID.hex, file.seriesID.hex, path,
      "Text in the pixels is painted out.",
    ])
  }

  /// Adds a file that the export has, but that was damaged when it was stored.
  package mutating func add(damaged file: FileEntry, at path: String) {
    lines.append([
      "damaged", "damaged", "1", file.fileID.hex, file.seriesID.hex, path,
      "The file was damaged when the archive got it.",
    ])
  }

  package mutating func add(lostDiagnosisOf series: [UInt8], files: Int) {
    lines.append([
      "unlabelled", "diagnosis", "\(files)", "", series.hex, "",
      "A diagnosis is not approved, names the patient, or is set for the whole patient.",
    ])
  }

  /// Adds a file that was planned, and could not be written.
  package mutating func add(failed file: FileEntry) {
    lines.append([
      "left_out", "failed", "1", file.fileID.hex, file.seriesID.hex, "",
      "The file could not be written; manifest.csv says why.",
    ])
  }

  private static func line(_ omission: Omission) -> [String] {
    let (name, text) = omission.reason.wording
    let id = omission.files == 1 ? omission.fileID : []
    return ["left_out", name, "\(omission.files)", id.hex, omission.seriesID.hex, "", text]
  }
}

extension OmissionReason {
  /// The name of the reason for programs, and a sentence that quotes nothing of a file.
  package var wording: (name: String, text: String) {
    switch self {
    case .withheld: ("withheld", "The patient is withheld.")
    case .notPseudonymised: ("not_pseudonymised", "The file has no pseudonymised form.")
    case .pixels: ("text", "The pixels may show text that cannot be painted out.")
    case .unreadable: ("unreadable", "The record of the file cannot be opened.")
    case .unchecked: ("unchecked", "The file waits for its check, or for a new pseudonymised form.")
    case .head: ("head", "The series may show a face.")
    case .blocked: ("blocked", "A person has blocked the picture.")
    case .checkFailed: ("check_failed", "The pixels could not be checked.")
    case .noDetector:
      ("no_detector", "Without the text detector, only original CT, MR and PET slices leave.")
    case .inDoubt: ("in_doubt", "The study is in doubt, and waits for a decision.")
    case .otherPerson: ("other_person", "The file states the values of another person.")
    default: ("unavailable", "The file is no longer available.")
    }
  }
}

extension Omission {
  /// The cause that a researcher gets for files without pictures, and for whole series.
  package static let filesWithoutForm =
    "the files have no pseudonymised form, such as reports and volumes"
  /// The cause that a researcher gets for the absent pictures of a listed series.
  package static let picturesWithoutForm =
    "the files have no pseudonymised form, such as damaged pictures"
}
