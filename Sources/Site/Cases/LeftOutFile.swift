import Messages

/// A file that a pseudonymised export lacks, with the cause.
package struct LeftOutFile: Sendable {
  package let id: [UInt8]
  /// Why the file is left out, for people. The text may quote the file, so it must not be written
  /// into the export.
  package let cause: String

  /// Creates the note about a file that a pseudonymised export lacks. Derives the cause, such as a
  /// patient's objection or text in the pixels, from the file's entry in a listing.
  package init(_ file: FileEntry) {
    id = file.fileID
    cause = Self.cause(of: file)
  }

  private static func cause(of file: FileEntry) -> String {
    if !file.problem.isEmpty { return file.problem }
    if file.withheld { return "the patient is withheld" }
    let metadata = file.metadata ?? FileMetadata()
    if !metadata.staysAtSite.isEmpty { return metadata.staysAtSite }
    var risks: [String] = []
    if metadata.burntInText {
      risks.append("the pixels may show text, which needs a rule with allow_burnt_in_text")
    }
    if metadata.mayShowFace {
      risks.append("the series may show a face, which needs a rule with allow_faces")
    }
    if !risks.isEmpty { return risks.joined(separator: "; ") }
    return "the file was stored with pseudonymise = false, or was removed or withheld just now"
  }

  /// Returns a line for each of the ten most frequent causes, with the number of its files and
  /// their first ids. A last line counts the files with other causes.
  package static func lines(for files: [LeftOutFile]) -> [String] {
    let byCause: [String: [LeftOutFile]] = Dictionary(grouping: files, by: \.cause)
    let groups = byCause.sorted { first, second in
      if first.value.count == second.value.count { return first.key < second.key }
      return first.value.count > second.value.count
    }
    var lines: [String] = []
    var others = files.count
    for (cause, group) in groups.prefix(10) {
      let names = ExportManifest.names(ofLeftOut: group.map(\.id))
      lines.append("\(SubjectLevel.file.text(count: group.count)): \(cause) (\(names))")
      others -= group.count
    }
    if others > 0 { lines.append("\(SubjectLevel.file.text(count: others)): other causes") }
    return lines
  }
}
