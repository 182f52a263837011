import Base
import Cases
import ClusterClient
import Messages
import SiteClient
import Terminal

/// The exports that are one ZIP file: media, and teaching pages.
extension ExportCommand {
  func writeZip(
    of cohort: (ids: [[UInt8]], unmatched: [CommandFailure])?, at site: Site, _ output: Output
  ) async throws -> ExitStatus {
    if Runtime.disk.exists(folder) { throw CommandFailure.taken(folder) }
    try OutputPaths.check([folder])
    _ = try await filters.remarkOnApart(at: site, output)
    let export = try await planning(cohort?.ids, at: site, output) {
      (selection, waiting) -> any BrowsableExport in
      if pages, case .list(let list) = selection {
        return try await TeachingPages(of: list, approvesNotes: notes, at: site, waiting: waiting)
      }
      return try await Media(selection, pseudonymised: pseudonymised, at: site, waiting: waiting)
    }
    try reportOmissions(of: export.plan, output)
    let teaching = export as? TeachingPages
    if let teaching { try reportOmissions(of: teaching, output) }
    let failures = Self.failures(ofUnchecked: export.plan) + (cohort?.unmatched ?? [])
    guard failures.isEmpty else {
      output.fail(items: failures)
      output.remark("nothing was written")
      return .someFailed
    }
    let counts = try await write(export, from: site, output)
    let subjects = SubjectCounts(of: counts.ids)
    var summary: JSONObject = [
      "type": "summary", "path": .string(folder), "exported": JSONValue(subjects.files),
      "pictures": JSONValue(counts.pictures), "undrawn": JSONValue(counts.undrawn),
      "damaged": JSONValue(counts.damaged), "withheld": JSONValue(export.plan.withheld.files),
      "not_pseudonymised": JSONValue(export.plan.notPseudonymised.files),
    ]
    subjects.add(to: &summary)
    summary["left_out_cases"] = teaching.map { JSONValue($0.leftOut.count) }
    summary["left_out_notes"] = teaching.map { JSONValue($0.leftOutNotes) }
    output.emit(summary)
    let content = teaching.map { Units.count($0.caseCount, "case") } ?? subjects.text
    output.print("\(printable(folder)): \(content); unpack it, and open index.html")
    if counts.undrawn > 0 {
      output.remark("the pages lack \(Units.count(counts.undrawn, "frame")) that cannot be drawn")
    }
    if counts.drafts > 0 {
      output.remark("left out: \(Units.count(counts.drafts, "report")) not known to be final")
    }
    if counts.damaged > 0 {
      output.remark(
        "the folder OTHER has \(Units.count(counts.damaged, "file")) that the archive got damaged;"
          + " the DICOMDIR lists only intact ones")
    }
    return .success
  }

  private func reportOmissions(of pages: TeachingPages, _ output: Output) throws {
    if !pages.leftOut.isEmpty {
      output.remark(
        "left out: \(Units.count(pages.leftOut.count, "case")) without a picture that may leave"
          + " (\(ExportManifest.names(ofLeftOut: pages.leftOut)))")
    }
    guard pages.caseCount > 0 else {
      throw CommandFailure(.notFound, "no case of the list can get a page", code: "NOT_FOUND")
    }
    guard pages.leftOutNotes > 0 else { return }
    output.remark(
      "left out: \(pages.leftOutNotes) of the list's titles and notes, which "
        + (notes ? "may name a patient or a physician" : "may name somebody; see --notes"))
  }

  private func write(_ export: any BrowsableExport, from site: Site, _ output: Output) async throws
    -> BrowsableCounts
  {
    let file = try AtomicFile(folder)
    let progress = ProgressLine(output)
    defer { progress.end() }
    var writtenBytes: UInt64 = 0
    let zip = try ZipStream(
      proceed: { try Task.checkCancellation() },
      send: {
        try file.write($0)
        writtenBytes += UInt64($0.count)
        progress.show("\(writtenBytes >> 20) MiB written")
      })
    let counts = try await during("writing \(printable(folder))") {
      try await export.write(to: zip, from: site)
    }
    try file.commit(replacing: false)
    return counts
  }
}
