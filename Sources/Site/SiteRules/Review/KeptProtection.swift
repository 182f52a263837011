import Base
import Messages
import SiteMessages

/// The rows through which a block or a box reaches each copy of a picture
/// (docs/formats/rows.md#decisions-of-the-review).
extension KeptProtection: TypedValue {
  /// The row has no parent, so it outlasts the removal of its series.
  public static let rowType = RowType(30, of: Self.self, history: .none)

  /// The most pictures of a row. Each has two tokens, and the series has one.
  package static let maximumPictures = (RowLimits.tokens - 1) / 2

  /// Returns the token of the rows of a series.
  package static func token(ofSeries series: [UInt8]) -> [UInt8] {
    rowType.name(for: Array("of ".utf8) + series).id
  }

  /// Returns the token of the checks that borrow from the rows of a series.
  package static func token(ofBorrowersFrom series: [UInt8]) -> [UInt8] {
    rowType.name(for: Array("from ".utf8) + series).id
  }

  /// Returns the token of the rows that name this instance or these pixels.
  package static func token(ofPicture name: [UInt8]) -> [UInt8] {
    rowType.name(for: Array("with ".utf8) + name).id
  }

  package var scope: ReviewScope { decision?.scope ?? .unspecified }

  /// Whether the row may keep pixels from leaving. A device has its decision in another row.
  package var protects: Bool { scope == .device || decision?.protects == true }

  /// The id of the decision in its series, which all its parts share.
  package var source: [UInt8] {
    let subject = scope == .file ? pictures.first?.instance : decision?.subject
    return Array(sha256(series + (subject ?? [])).prefix(ObjectLimits.tokenBytes))
  }

  package var name: RowName { Self.rowType.name(for: source + Array("\(part)".utf8)) }

  package var tokens: [[UInt8]] { pictures.flatMap(\.tokens) + [Self.token(ofSeries: series)] }

  /// The same row for no stored series, so that no decision overwrites it. A restore to an earlier
  /// time keeps later protections in this form, which ends no other one.
  package var detached: KeptProtection {
    var row = self
    row.decision?.overruled = []
    row.series = Array(sha256(source + (decision?.stamp ?? [])).prefix(SeriesID.byteCount))
    return row
  }

  /// Returns the rows of a decision that covers these pictures. They keep the pictures of the
  /// stored rows, because a picture can return after its file has expired.
  ///
  /// - Parameter stored: the rows of the series, by their `source`.
  package static func rows(
    of decision: ReviewDecision, in series: SeriesID, covering pictures: [PictureName],
    stored: [[UInt8]: [KeptProtection]]
  ) -> [KeptProtection] {
    let empty = KeptProtection(series: series.bytes, decision: decision, pictures: pictures)
    var all = (stored[empty.source] ?? []).sorted { $0.part < $1.part }.flatMap(\.pictures)
    var known = Set(all.map(\.instance))
    for picture in all { known.insert(picture.instance + picture.pixels) }
    for picture in pictures where known.insert(picture.instance + picture.pixels).inserted {
      known.insert(picture.instance)
      all.append(picture)
    }
    return stride(from: 0, to: all.count, by: maximumPictures).map { start in
      var row = empty
      row.part = UInt32(start / maximumPictures)
      row.pictures = Array(all[start...].prefix(maximumPictures))
      return row
    }
  }
}

extension PictureName {
  /// Names a stored file. Only its finding knows its pixels.
  package init(_ file: ObjectFile, _ finding: FileFinding?) {
    self.init(
      instance: file.instanceToken.isEmpty ? file.fileID : file.instanceToken,
      pixels: finding?.pixelToken ?? [])
  }

  /// The tokens of the rows of type ``KeptProtection`` that name this picture.
  package var tokens: [[UInt8]] {
    [instance, pixels].filter { !$0.isEmpty }.map { KeptProtection.token(ofPicture: $0) }
  }
}
