import Base
import ImagePipeline
import Messages
import OwnerCore
import SiteMessages
import SiteRules

/// The rows by which series from a PACS are found from their pictures
/// (docs/formats/rows.md#samples-of-pictures).
extension Draft {
  /// The most titles in a row.
  private static let maximumTitles = 8

  /// Returns the token of a file's picture, which is empty if equal pixels would prove nothing.
  func pictureToken(of identity: FileIdentity?) -> [UInt8] {
    let token = naming.token(ofPixels: identity)
    return token == FileFinding.commonPixels ? [] : token
  }

  /// Returns the sampled pictures of a series whose row is loaded.
  func samples(of series: SeriesID) -> [[UInt8]] {
    PictureSamples.sample(of: self[.samples(series)].facts.tokens)
  }

  /// Adds files to the loaded row of their series.
  ///
  /// - Parameters:
  ///   - pacs: the title of a PACS that has listed the files.
  ///   - isWhole: whether the series has no other files.
  func sample(
    _ files: [FileIdentity?], of series: SeriesID, listedBy pacs: String? = nil,
    isWhole: Bool = false
  ) {
    let name = RowName.samples(series)
    let known = self[name].facts.tokens
    var value = self[name].value(PictureSamples.self) ?? PictureSamples()
    if let pacs, !value.listedBy.contains(pacs), value.listedBy.count < Self.maximumTitles {
      value.listedBy.append(pacs)
    }
    var tokens = PictureSamples.sample(of: known + files.map { pictureToken(of: $0) })
    if isWhole || known.contains(PictureSamples.mark) { tokens.append(PictureSamples.mark) }
    self[name].set(value, parent: .series(series), tokens: tokens)
  }

  /// Loads the rows that have these pictures. Masters return only a few for each.
  func survey(pictures: some Sequence<[UInt8]>) async throws {
    try await load([], .samples, surveyed: pictures.filter { surveys[$0] == nil })
  }

  /// Returns the series that have a surveyed picture, or none if very many have it.
  func holders(ofPicture token: [UInt8]) -> [SeriesID] {
    guard surveys[token]?.isCrowded == false else { return [] }
    return rows(withToken: token).filter { $0.facts.type == PictureSamples.rowType.number }
      .compactMap { SeriesID($0.facts.parent) }
  }

  /// Returns an object of a loaded series, or nil if all its files are removed.
  func object(of series: SeriesID) -> FoundObject? {
    found.counts(series.bytes).files == 0 ? nil : found.objects(of: .series(series)).first
  }

  /// Returns the files with their descriptions, without those that do not open.
  func describe(_ files: [FileCopy]) async throws -> [(copy: FileCopy, file: OpenedFile)] {
    try await load(files.map(\.file.fileID), .descriptions)
    return files.compactMap { copy in
      found.copies(copy.file.fileID).first(where: isVisible)?.opened.map { (copy: copy, file: $0) }
    }
  }
}

extension RowName {
  static func samples(_ series: SeriesID) -> RowName {
    PictureSamples.rowType.name(for: series.bytes)
  }
}

/// Samples the files of a gateway in their own commit. A PACS may refile them before a comparison
/// has seen them. An import brings such files too.
struct SamplingRule: CommitRule {
  func typedNames(forStoring file: FileMetadata, in series: SeriesID, _ naming: SiteNaming)
    -> [[UInt8]]
  { file.dicom == nil ? [] : [RowName.samples(series).id] }

  func add(_ files: [PreparedFile], to series: SeriesID, replacing replaced: Int, in draft: Draft) {
    guard let first = files.first?.metadata, first.dicom != nil,
      draft.context.isFromGateway || first.hasNameOfGateway
    else { return }
    draft.sample(
      files.map(\.identity), of: series, isWhole: draft.found.counts(series.bytes).files == 0)
  }
}

extension Backfill {
  private static var samplesTaken: PlainRow {
    var row = PlainRow(PictureSamples.rowType.name(for: PictureSamples.mark))
    row.set(PictureSamples(), parent: nil)
    return row
  }

  /// The job that samples the series which gateways have stored under formats 1 and 2.
  static let samples = Backfill(
    name: "samples", level: .series, mark: PictureSamples.mark, end: samplesTaken,
    fill: { subject, draft in
      guard case .series(let series) = subject else { return }
      try await draft.load(row: .samples(series))
      let firsts = draft.found.objects(of: subject).compactMap { draft.visibleFiles(of: $0).first }
      var files: [FileIdentity?] = []
      if try await draft.describe(firsts).contains(where: { $0.file.metadata.hasNameOfGateway }) {
        try await draft.load([series.bytes], .everything)
        files = try await draft.describe(draft.visibleFiles(of: subject)).map(\.file.identity)
      }
      draft.sample(files, of: series, isWhole: true)
    })
}

extension FileMetadata {
  /// Whether the file has a name that only a gateway gives: a hash of its instance UID.
  fileprivate var hasNameOfGateway: Bool {
    let uid = dicom?.instanceUid ?? ""
    return fileName == Array(sha256(Array(uid.utf8)).prefix(16)).hex + ".dcm"
  }
}
