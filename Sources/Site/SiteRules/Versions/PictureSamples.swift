import Base
import Dicom
import Messages
import SiteMessages

/// The row by which a series is found from its pictures (docs/formats/rows.md#samples-of-pictures).
extension PictureSamples: TypedValue {
  public static let rowType = RowType(37, of: Self.self, history: .none)

  /// The token of the rows that have considered all files of their series.
  package static let mark = rowType.mark(ofVersion: 1)

  private static let sampleSize = 32

  /// Returns the tokens that a row keeps of its series' pictures, in order. They are the smallest
  /// ones, so a copy of the series has the same, however its files arrive.
  package static func sample(of tokens: some Sequence<[UInt8]>) -> [[UInt8]] {
    let all = Set(tokens).subtracting([[], mark]).sorted { $0.lexicographicallyPrecedes($1) }
    return Array(all.prefix(sampleSize))
  }
}

extension FileIdentity {
  /// The digest of the pixels, if a file with the same digest shows the same examination. It is nil
  /// for blank pictures and masks, and if the digest covers attributes too.
  public var telltalePixels: [UInt8]? {
    guard let metadata, metadata.width > 0, metadata.damage.isEmpty, !contentDigest.isEmpty,
      contentDigest != metadata.fileDigest,
      ![Exclusion.blank.description, Exclusion.mask.description].contains(metadata.noCase)
    else { return nil }
    return contentDigest
  }
}
