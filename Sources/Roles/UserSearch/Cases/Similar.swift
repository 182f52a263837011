import Base
import Cases
import Dicom
import ImagePipeline
import Imaging
import Messages
import RPC
import SiteMessages
import UserCore

extension SearchFeature {
  /// Answers a DICOM picture with a summary picture for the same study.
  func similar(
    _ header: SimilarHeader, _ call: ServerCall<SimilarHeader, SimilarHeader>, _ access: CaseAccess
  ) async throws {
    let (query, study, link) = try await access.receiveQuery(header.fileBytes, of: call) {
      [self] file in
      // Parse a copy of the start, so that the attributes do not keep the whole file in memory.
      let attributes = try await compute {
        try Self.attributes(of: Array(file.prefix(4 << 20))).dataSet
      }
      guard !attributes.isAnswer else {
        throw RPCError(.invalidArgument, "a summary picture is no query; send an original picture")
      }
      guard DicomUID.isUsable(attributes.string(.studyUID) ?? "") else {
        throw RPCError(.invalidArgument, "the query has no Study Instance UID for the answer")
      }
      var query = try await Query(
        file: file, QueryImagesHeader(), previewSide: CaseSheet.pictureSide, access)
      // Leave out files without a modality, because the summary would have to hide their pictures.
      query.admitsUnstated = false
      return (query, attributes, await keptLink(to: file, access))
    }
    call.context.audit(detail: "summary picture for the PACS")
    let search = try await findCases(like: query, access.renewed())
    let file = try await computing.run(for: nil) {
      try await compute { [summaryLabels] in
        search.answer(in: study, link: link, showing: summaryLabels)
      }
    }
    try await call.send(SimilarHeader(fileBytes: UInt64(file.count)))
    try await call.send(bulk: file)
  }

  /// Keeps the query file, and returns the link to its search on the site's page. Returns nil
  /// without a page or after a failure, because a full disk must not keep cases from readers.
  private func keptLink(to file: [UInt8], _ access: CaseAccess) async -> String? {
    guard let pageURL else { return nil }
    do { return "\(pageURL)/#q/\(try await access.keep(query: file))" } catch {
      access.resources.logger.warning("a query cannot be kept", metadata: ["reason": "\(error)"])
      return nil
    }
  }
}

extension CaseSearch {
  /// Draws the summary picture as a DICOM file of the study. A retry gets the same UIDs, so the
  /// PACS keeps one copy. If the cases have changed, the picture is another instance of the same
  /// series.
  fileprivate func answer(in study: DataSet, link: String?, showing keys: Set<String>) -> [UInt8] {
    let sheet = CaseSheet(
      query: CaseSheet.Card(
        image: picture, title: "Query",
        note: subject.instanceNumber > 0 ? "image \(subject.instanceNumber)" : "",
        detail: caption),
      cases: cases.enumerated().map { $1.card(rank: $0 + 1, showing: keys) },
      notes: notes + (link.map { ["Series and reports:", $0] } ?? []))
    let series = sha256(Array("SFMedIR/answer/1 \(subject.studyUid) \(subject.instanceUid)".utf8))
    return DataSet.answer(
      to: study, pixels: sheet.pixels, width: sheet.width, height: sheet.height,
      seriesUID: DicomUID.derived(from: series),
      instanceUID: DicomUID.derived(from: sha256(series + sha256(sheet.pixels))),
      milliseconds: Runtime.clock.wallMilliseconds()
    ).file()
  }
}

extension FoundCase {
  /// Returns the case's card for a summary picture. The card enters another patient's record, so it
  /// has no name, number, date, site or free text.
  ///
  /// - Parameter keys: the label keys that the administrator allows besides a coded diagnosis.
  func card(rank: Int, showing keys: Set<String> = []) -> CaseSheet.Card {
    let metadata = result.metadata ?? FileMetadata()
    let file = FileEntry(metadata: metadata, patient: result.series?.central?.patient)
    let dicom = file.shownDicom ?? DicomAttributes()
    let labels = metadata.summaryLabels(adding: keys)
    let codes = labels.values(of: Label.diagnosis).joined(separator: ", ")
    let system = codes.isEmpty ? nil : labels[Label.system]
    let diagnosis = CaseText.joined(codes, system.map { "(\($0))" } ?? "", separator: " ")
    let others = labels.filter { $0.key != Label.diagnosis }.text
    let title = [diagnosis, others].filter { !$0.isEmpty }.joined(separator: "  ")
    return CaseSheet.Card(
      image: hidesPicture ? nil : picture,
      title: "\(rank).  " + (title.isEmpty ? "No label" : String(title.prefix(64))),
      note: result.likeness.term, detail: CaseText.joined(dicom.kind, dicom.ageAndSex))
  }
}
