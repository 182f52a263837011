import ArgumentParser
import Base
import CPoppler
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

  func run() throws {
    guard isatty(STDIN_FILENO) == 0 else { throw CleanExit.helpRequest() }
    sfmedir_pdf_prepare()
    let locale = newlocale(1 << LC_CTYPE, "C.UTF-8", nil)
    try? PictureReader.serve(
      on: STDIN_FILENO, failure: Confinement.enter(),
      textOfPDF: Self.text, unpack: { try ArchiveReader.unpack($0, locale: locale) })
  }

  private static func text(ofPDF file: ArraySlice<UInt8>) -> String {
    // The limit of a report counts no repeated spaces.
    var units = [UInt16](repeating: 0, count: 8 * DicomObject.maximumReportBytes)
    let count = sfmedir_pdf_text(Array(file), file.count, &units, units.count)
    return String(decoding: units[..<count], as: UTF16.self)
  }
}
