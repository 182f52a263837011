import Base
import Messages
import SiteMessages
import SiteRules

/// The questions to the gate about the files of a record (docs/design/site.md#the-gate).
extension CaseView {
  /// The attached row of the series' check, or nil if it has none. Other sites get only a part.
  package var check: SeriesCheck? { joined.check }

  /// Whether the gate needs findings for the files. It needs none for another site's files, and
  /// for synthetic ones that nobody has checked.
  package var needsPixelChecks: Bool { joined.needsPixelChecks(for: summary.common) }

  /// The ids of the visible files that have pictures for searches.
  package var picturedFiles: [FileID] {
    let numbers = Set(visiblePictures.map(\.file))
    return record.files.filter { numbers.contains($0.number) }.compactMap { FileID($0.fileID) }
  }

  /// Returns what the gate needs to decide whether one file may leave without names.
  ///
  /// - Parameters:
  ///   - findings: those of the series, from ``PixelCheckSource``.
  ///   - accepted: the risks that are accepted, in place of those that the site's rules accept.
  package func gateCase(
    of file: FileID?, _ findings: CheckedPixels?, accepting accepted: Set<Gate.PixelRisk>? = nil
  ) -> Gate.Case {
    var known = Gate.Case(
      summary.common, isWithheld: joined.isWithheld, hasSharedForm: !isLeftOut,
      pixels: joined.isOwn ? findings?.pixels(of: file) ?? .unchecked : .admitted,
      accepted: accepted ?? joined.accepted(for: summary.common, findings?.check))
    known.file = file
    known.doubts = joined.doubts
    // Summary pictures and training take only the pixels of originals.
    if joined.keys.own != nil { known.hasOutdatedForm = false }
    return known
  }
}

extension JoinedRows {
  fileprivate func needsPixelChecks(for files: FileMetadata?) -> Bool {
    isOwn && (check != nil || files?.isSynthetic != true)
  }

  /// Returns the risks that the site's rules accept. Without a row, only the collection shows that:
  /// an owner shares no file with a declared risk unless a rule accepts it.
  fileprivate func accepted(for files: FileMetadata?, _ newest: SeriesCheck?) -> Set<Gate.PixelRisk>
  {
    guard let check else { return isShared ? files?.declaredRisks ?? [] : [] }
    return (newest ?? check).accepted(in: seriesCollection)
  }

  /// Whether researchers may have the metadata of the files.
  func admitsMetadata(of files: FileMetadata?) -> Bool {
    var known = Gate.Case(
      files, isWithheld: isWithheld, hasSharedForm: files?.pseudonymised == true,
      pixels: isOwn && !needsPixelChecks(for: files) ? .unchecked : .admitted,
      accepted: accepted(for: files, nil))
    known.doubts = doubts
    known.misnaming = misnaming
    return (try? Gate.decide(known, for: .research).get()) != nil
  }

  /// Returns the numbers of the record's files that are not known to leave unchanged.
  func altered(in record: ObjectRecord, _ files: FileMetadata?) -> Set<UInt32> {
    guard needsPixelChecks(for: files) else { return [] }
    let name = RowName.check(lineage.series)
    let tokens = record.rows.first { $0.name == name }?.facts?.tokens ?? []
    let ids = record.files.compactMap { FileID($0.fileID) }
    let plain = check?.unaltered(among: ids, in: seriesCollection, tokens: tokens) ?? []
    let names = Set(plain.map(\.bytes))
    let others = record.files.filter { names.contains($0.fileID) }.map(\.number)
    // A record need not name all files, but its sum of their sizes covers them.
    let named: [UInt32] = record.files.map(\.number) + record.pictures.map(\.file)
    let all = tokens.contains(SeriesCheck.noticed) ? Set(0..<record.fileCount) : Set(named)
    return all.subtracting(others)
  }

  /// Whether lists for researchers omit the files, because no pixels of their series can leave. The
  /// gate decides about each file again when it is read.
  func holdsPixels(of files: FileMetadata?) -> Bool {
    needsPixelChecks(for: files) && check?.isOpen != true
  }
}
