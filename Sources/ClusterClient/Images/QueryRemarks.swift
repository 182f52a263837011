import ImagePipeline
import Messages
import Terminal

/// Warnings and notes about a picture and its search results.
package enum QueryRemarks {
  package static func text(_ remark: PictureRemark, of name: String) -> String? {
    switch remark {
    case .unknownKind:
      "\(name): the model does not know this kind of picture; search results may be less reliable"
    case .nearlyConstant:
      "\(name): almost a single shade of grey, so similar pictures cannot be told apart"
    default: nil
    }
  }

  /// The remark's name in `--json`.
  package static func key(_ remark: PictureRemark) -> String {
    switch remark {
    case .unknownKind: "unknown_kind"
    case .nearlyConstant: "nearly_constant"
    default: "remark_\(remark.rawValue)"
    }
  }

  /// Below every list of results, because similar pictures may show different diseases.
  static let appearanceOnly = "Similar in appearance; the disease may differ."

  /// Problems with the query or its results, one sentence each.
  package static func warnings(_ summary: QuerySummary, of name: String) -> [String] {
    var lines = summary.remarks.compactMap { text($0, of: name) }
    if !summary.byCode, summary.rankedImages < summary.storedImages {
      lines.append(
        "the index is incomplete: only \(summary.rankedImages) of \(summary.storedImages) "
          + "images were compared"
      )
    }
    if summary.unreadablePictures > 0 {
      lines.append(
        "\(summary.unreadablePictures) stored pictures could not be compared, because their "
          + "descriptors cannot be decrypted"
      )
    }
    if !summary.problem.isEmpty {
      lines.append("recently stored images may be missing: \(printable(summary.problem))")
    }
    return lines
  }

  /// What the kind of the query has left out, or nil.
  package static func ownKind(_ summary: QuerySummary) -> String? {
    guard let kind = summary.ownKind?.kind, !kind.isEmpty else { return nil }
    return "Compared only with \(printable(kind)), and with pictures that state no modality; "
      + "--any-kind compares all."
  }

  /// How to interpret the results.
  package static func note(_ summary: QuerySummary) -> String {
    guard summary.diagnosisByChance, !summary.kind.isEmpty else { return appearanceOnly }
    return appearanceOnly
      + " For \(printable(summary.kind)), similar pictures do not share a diagnosis more "
      + "often than others."
  }
}
