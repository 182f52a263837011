import ArgumentParser
import Base
import CPoppler
import CSandbox
import CSystem
import Dicom
import Glibc
import PictureReading

@main
struct Reader: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "sfmedir-reader",
    abstract: "Decode pictures and unpack archives for the daemon of an image owner or user.",
    discussion: """
      sfmedir-mo and sfmedir-mu start this program, and send it files through the standard input. \
      It has no keys, and can open neither files nor sockets. Do not start it by hand.
      """,
    version: Build.version)

  /// The limit of the process's address space. The largest picture needs about half of it.
  private static let memoryBytes: UInt64 = 4 << 30

  func run() throws {
    guard isatty(STDIN_FILENO) == 0 else { throw CleanExit.helpRequest() }
    // Keep freed memory for the next file: new pages cost as much as decoding a small picture.
    sfm_sandbox_keep_freed_memory()
    sfmedir_pdf_prepare()
    let locale = newlocale(1 << LC_CTYPE, "C.UTF-8", nil)
    // These two protections are optional, because containers may forbid them.
    _ = (sfm_sandbox_raise_oom_score(), sfm_sandbox_limit_files(nil, nil))
    let missing = [
      ("parent-death signal", sfm_sandbox_follow_parent()),
      ("protection from other processes", sfm_protect_process()),
      ("memory limit", sfm_sandbox_limit_address_space(Self.memoryBytes)),
      ("seccomp", sfm_sandbox_allow_only_computing()),
    ].first { $1 != 0 }
    try? PictureReader.serve(
      on: STDIN_FILENO,
      failure: missing.map { "it cannot confine itself (\($0): \(String(cString: strerror($1))))" },
      textOfPDF: Self.text, unpack: { try ArchiveReader.unpack($0, locale: locale) })
  }

  private static func text(ofPDF file: ArraySlice<UInt8>) -> String {
    // The limit of a report counts no repeated spaces.
    var units = [UInt16](repeating: 0, count: 8 * DicomObject.maximumReportBytes)
    let count = sfmedir_pdf_text(Array(file), file.count, &units, units.count)
    return String(decoding: units[..<count], as: UTF16.self)
  }
}
