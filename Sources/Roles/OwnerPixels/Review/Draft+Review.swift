import Base
import ImagePipeline
import Messages
import OwnerCore
import SiteMessages
import SiteRules

/// Reads the decisions about pictures (docs/formats/rows.md#decisions-of-the-review).
extension Draft {
  /// Loads the decisions about these series, their files and these devices. The commit fails if
  /// one of them changes meanwhile.
  func loadDecisions(of series: [SeriesID], devices: [[UInt8]]) async throws {
    // The rows of files have the id of their series' row as a token.
    let tokens = series.map { RowName.decision($0.bytes).id }
    let names = tokens + devices.filter { !$0.isEmpty }.map { RowName.decision($0).id }
    try await load(missing: names)
    for id in names { depend(on: RowName(.typed, id)) }
    for token in tokens {
      depend(onToken: token)
      for row in rows(withToken: token) { depend(on: row.name) }
    }
  }

  /// Loads the kept protections of loaded series, of their instances, and of these pixels. The same
  /// lookup brings the decisions about the series and these devices.
  func loadProtections(of series: [SeriesID], pixels: [[UInt8]], devices: [[UInt8]]) async throws {
    let instances = series.flatMap(copies(in:)).map { PictureName($0.file, nil).instance }
    let ofPictures = (instances + pixels).map { KeptProtection.token(ofPicture: $0) }
    let ofSeries = series.map { KeptProtection.token(ofSeries: $0.bytes) }
    let decided = (series.map(\.bytes) + devices).map { RowName.decision($0).id }
    try await load(missing: ofPictures + ofSeries + decided)
  }

  /// Loads all that ``decisions(of:_:)`` needs for a loaded series, and its device's decision.
  func loadDecisions(of series: SeriesID, _ checks: CheckedPixels?) async throws {
    let pixels = checks?.files.values.compactMap(\.pixelToken) ?? []
    try await loadProtections(of: [series], pixels: pixels, devices: [device(in: checks)])
    let lending = protections(of: names(of: copies(in: series), checks))
      .filter { $0.scope == .device }.compactMap { $0.decision?.subject }
    try await loadDecisions(of: [series], devices: [device(in: checks)] + lending)
  }

  private func load(missing typed: [[UInt8]]) async throws {
    try await load([], .samples, typed: typed.filter { !typedNames.contains($0) })
  }

  /// Returns the loaded decisions about the files of a series as they will be after the commit.
  func decisions(of series: SeriesID, _ checks: CheckedPixels?) -> SeriesDecisions {
    let visible = names(of: visibleFiles(of: .series(series)), checks)
    let all = names(of: copies(in: series), checks)
    return SeriesDecisions(
      of: series, pictures: visible, removed: all, check: checks?.check,
      device: device(in: checks), kept: protections(of: all)
    ) { self[$0].value(ReviewDecision.self) }
  }

  /// Returns the loaded rows that name any of these pictures.
  func protections(of pictures: [PictureName]) -> [KeptProtection] {
    var seen: Set<RowName> = []
    let named = pictures.flatMap(\.tokens).flatMap { rows(withToken: $0) }
    return named.filter { seen.insert($0.name).inserted }.compactMap {
      $0.value(KeptProtection.self)
    }
  }

  func names(of copies: [FileCopy], _ checks: CheckedPixels?) -> [PictureName] {
    copies.map { PictureName($0.file, checks?.finding(of: $0)) }
  }

  /// Returns the id of a series' device, which is empty before its check.
  func device(in checks: CheckedPixels?) -> [UInt8] {
    checks?.check.device.map(naming.deviceID) ?? []
  }

  /// Returns the loaded files of a series, also the removed ones.
  func copies(in series: SeriesID) -> [FileCopy] {
    found.objects(of: .series(series)).flatMap(found.files(of:))
  }

  /// Returns the visible copy of a file, or else a removed one.
  func reviewedCopy(of file: Subject) -> FileCopy? {
    visibleFiles(of: file).first ?? found.copies(file.bytes).last
  }
}

extension CheckedPixels {
  func finding(of copy: FileCopy) -> FileFinding? { FileID(copy.file.fileID).flatMap { files[$0] } }
}

extension SeriesDecisions {
  func decisions(about copy: FileCopy, _ checks: CheckedPixels?, device: ReviewDecision?)
    -> Decisions
  {
    decisions(about: copy.file, checks?.finding(of: copy), storedAt: copy.storedAt, device: device)
  }
}
