import Base
import Messages
import SiteMessages

/// The attached row of a checked series (docs/formats/rows.md#findings-in-pixels).
extension SeriesCheck: TypedValue {
  public static let rowType = RowType(7, of: Self.self, effect: .attached, history: .none)

  /// The token of the series that the review shows.
  package static let noticed = rowType.name(for: Array("noticed".utf8)).id

  /// The present version of `folding`.
  package static let presentFolding: UInt32 = 1

  public var shared: SeriesCheck? { SeriesCheck(method: method, hasText: hasText) }

  /// Returns the token of the series whose files are all checked with these versions.
  ///
  /// - Parameter detector: empty for the token that an owner without a detector looks for.
  package static func mark(method: UInt32, detector: String) -> [UInt8] {
    rowType.name(for: Array("mark \(method) \(detector)".utf8)).id
  }

  /// Returns the token of the series that have these pixels among their samples.
  package static func token(ofPixels pixels: [UInt8]) -> [UInt8] {
    rowType.name(for: Array("pixels ".utf8) + pixels).id
  }

  /// Returns the tokens by which a series with these pixels is found, also under other UIDs.
  package static func samples(of pixels: [[UInt8]]) -> [[UInt8]] {
    PictureSamples.sample(of: pixels).prefix(4).map { token(ofPixels: $0) }
  }

  /// The tokens that the row may have as marks.
  package var marks: [[UInt8]] { ["", detector].map { Self.mark(method: method, detector: $0) } }

  /// Returns the risks that the site's rules accept while the series is in this collection.
  package func accepted(in present: String) -> Set<Gate.PixelRisk> {
    guard present == collection, !present.isEmpty else { return [] }
    return Set(Gate.PixelRisk.allCases.filter { $0 == .text ? allowsText : allowsFaces })
  }

  /// Returns those of some files that leave unchanged, as far as this row alone shows that.
  ///
  /// - Parameters:
  ///   - present: the present collection of the series.
  ///   - tokens: the tokens of the row.
  package func unaltered(among ids: [FileID], in present: String, tokens: [[UInt8]]) -> [FileID] {
    if pages == 0 {
      let findings = CheckedPixels(self)
      return ids.filter { findings.leavesUnchanged($0, in: present) }
    }
    guard tokens.contains(marks[0]) else { return [] }
    if !tokens.contains(Self.noticed) { return ids }
    guard folding > 0, !hasManyAltered, collection.isEmpty || collection == present else {
      return []
    }
    let size = CheckedPixels.alteredBytes
    let listed = Set(
      stride(from: 0, to: altered.count, by: size).map { Array(altered[$0...].prefix(size)) })
    return ids.filter { !listed.contains(Array($0.bytes.prefix(size))) }
  }

  package func pageNames(of series: SeriesID) -> [RowName] {
    (0..<min(pages, CheckedPixels.maximumPages)).map { .checkPage(series, page: Int($0)) }
  }
}

extension FindingsPage: TypedValue {
  public static let rowType = RowType(8, of: Self.self, history: .none)
}

extension RowName {
  package static func check(_ series: SeriesID) -> RowName {
    SeriesCheck.rowType.name(for: series.bytes)
  }

  package static func checkPage(_ series: SeriesID, page: Int) -> RowName {
    FindingsPage.rowType.name(for: series.bytes + Array("\(page)".utf8))
  }
}

/// What the check has found in the files of one series.
package struct CheckedPixels: Sendable {
  /// The attached row. Its own `files` are empty here.
  package var check: SeriesCheck
  /// The findings, also those of removed files. A file without one is unchecked.
  package var files: [FileID: FileFinding] {
    didSet { isHead = files.values.contains(where: \.isHead) }
  }
  /// Whether any file shows a head. A face can be rendered from slices that each look harmless.
  package private(set) var isHead: Bool

  /// The most bytes of findings in the attached row, which each record of the series carries.
  private static let attachedBytes = 1024
  private static let pageBytes = 48 << 10
  fileprivate static let maximumPages: UInt32 = 4000
  /// The bytes of a file's id in the list `altered`, and the most files in it.
  fileprivate static let alteredBytes = 4
  private static let maximumAltered = 256

  package init(_ check: SeriesCheck = SeriesCheck(), files: [FileFinding] = []) {
    self.check = check
    self.check.files = []
    let all = check.files + files
    self.files = Dictionary(all.compactMap { file in FileID(file.fileID).map { ($0, file) } }) {
      $1
    }
    isHead = all.contains(where: \.isHead)
  }

  /// Joins stored rows. Returns nil unless the pages are those that were written with `check`.
  ///
  /// - Parameter pages: the encoded values of the rows ``SeriesCheck/pageNames(of:)``.
  package init?(_ check: SeriesCheck, pages: [[UInt8]]) {
    guard pages.count == check.pages, Self.digest(of: pages) == check.pagesDigest else {
      return nil
    }
    self.init(check, files: pages.flatMap { (try? FindingsPage(decoding: $0))?.files ?? [] })
  }

  /// The values of the rows that store the findings.
  package var rows: (check: SeriesCheck, pages: [FindingsPage]) {
    var pages: [FindingsPage] = []
    var room = 0
    for (_, file) in files.sorted(by: { $0.key < $1.key }) {
      let size = file.encodedByteCount + 4
      if size > room {
        pages.append(FindingsPage())
        room = Self.pageBytes
      }
      pages[pages.count - 1].files.append(file)
      room -= size
    }
    var row = check
    if pages.count == 1, Self.pageBytes - room <= Self.attachedBytes {
      row.files = pages.removeLast().files
    }
    row.pages = UInt32(pages.count)
    row.pagesDigest = Self.digest(of: pages.map { $0.encoded() })
    let altered =
      pages.isEmpty ? [] : files.keys.filter { !leavesUnchanged($0, in: check.collection) }
    row.hasManyAltered = altered.count > Self.maximumAltered
    row.altered =
      row.hasManyAltered ? [] : altered.sorted().flatMap { $0.bytes.prefix(Self.alteredBytes) }
    return (row, pages)
  }

  /// The tokens by which a series with the same pictures under other UIDs finds this one.
  package var samples: [[UInt8]] { SeriesCheck.samples(of: files.values.compactMap(\.pixelToken)) }

  package func pixels(of file: FileID?) -> Gate.Pixels {
    guard let file, var finding = files[file] else { return .unchecked }
    finding.isHead = isHead
    return .found(finding)
  }

  /// Returns what the pixels of a file allow in an export without names.
  ///
  /// - Parameter collection: the present collection of the series.
  package func verdict(on file: FileID, in collection: String) -> Result<Permit, Gate.Refusal> {
    var known = Gate.Case(
      FileMetadata(), isWithheld: false, pixels: pixels(of: file),
      accepted: check.accepted(in: collection))
    known.paints = true
    return Gate.decide(known, for: .research)
  }

  fileprivate func leavesUnchanged(_ file: FileID, in collection: String) -> Bool {
    (try? verdict(on: file, in: collection).get())?.boxes.isEmpty == true
  }

  private static func digest(of pages: [[UInt8]]) -> [UInt8] {
    pages.isEmpty ? [] : Array(sha256(pages.flatMap { sha256($0) }).prefix(16))
  }
}
