import Base
import Cases
import Messages
import SiteMessages
import Terminal

/// Warnings and notes about a picture and its search results.
package enum QueryRemarks {
  package static func text(_ remark: PictureRemark, of name: String) -> String? {
    switch remark {
    case .nothingAlike:
      "\(name): nothing like it is stored among the compared pictures; these are only the"
        + " least different ones"
    case .mayBeManipulated:
      "\(name): the two networks disagree about it, as they do after a manipulation; the results"
        + " are those of --robust"
    case .noEncoder:
      "the user's daemon has no encoder, so the search is less accurate;"
        + " see 'sfmedir admin model fetch --help'"
    case .encoderFailed:
      "the encoder has failed, so its pictures were ranked as by --robust; 'sfmedir status' says"
        + " why"
    case .exampleIgnored: "an example is no longer available, or is no picture; it was ignored"
    case .regionIgnored:
      "the region was ignored: no similar case has a marked finding, and no encoder has compared"
        + " parts of pictures"
    case .nearlyConstant:
      "\(name): almost a single shade of grey, so similar pictures cannot be told apart"
    case .onlyNoise:
      "\(name): it shows only noise, so the results say nothing; choose another slice"
    case .middleTile: "\(name): a mosaic, of which only the middle tile was compared"
    case .takenForCt: "\(name): it states no modality, and was compared as CT because of its values"
    case .groupsPending:
      "the list has no groups, because the search is still learning from labels or reports; repeat"
        + " it soon"
    default: nil
    }
  }

  /// Returns a warning if the report of one of these series is in a language whose negations the
  /// search does not know. A search for "tumour" can then match "no tumour". Returns nil if there
  /// is no such report.
  package static func literalWarning(_ series: [SeriesEntry]) -> String? {
    guard series.contains(where: \.searchedLiterally) else { return nil }
    return "reports marked (literal) are in a language without word lists; they may deny the words"
  }

  /// The caution below every list of results, because similar pictures may show different diseases.
  static let appearanceOnly = "Similar in appearance; the disease may differ."

  /// Returns the warnings to print after a search, one sentence each, such as that the index is
  /// incomplete. `name` is how the warnings refer to the query's picture.
  package static func warnings(_ summary: QuerySummary, of name: String) -> [String] {
    var lines = summary.remarks.compactMap { text($0, of: name) }
    if summary.unindexedFiles > 0 {
      lines.append(
        "the index is incomplete: only \(summary.rankedFiles) of \(summary.storedFiles) "
          + "files were compared"
      )
    }
    if let warning = summary.coverage?.warning { lines.append(warning) }
    if summary.filesToRecode > 0 {
      lines.append(
        "the search may have missed \(Units.count(summary.filesToRecode, "file")) with the codes"
          + " of another model; see 'sfmedir status'")
    }
    if summary.filesToEmbed > 0 {
      lines.append(
        "\(Units.count(summary.filesToEmbed, "file")) without an embedding so far;"
          + " the ranking improves when their owner has embedded them with the same encoder")
    }
    if summary.unreadablePictures > 0 {
      lines.append(
        "\(summary.unreadablePictures) stored pictures could not be compared, because their "
          + "descriptors cannot be decrypted"
      )
    }
    if let time = Timestamp(nonzero: summary.asOfMilliseconds) {
      lines.append(Outage.warning(asOf: time))
    }
    if !summary.problem.isEmpty {
      lines.append("recently stored files may be missing: \(printable(summary.problem))")
    }
    return lines
  }

  /// Returns a note that the search compared only pictures of the query's own kind, such as its
  /// modality. Returns nil if the search had no such restriction.
  package static func ownKind(_ summary: QuerySummary) -> String? {
    guard let kind = summary.ownKind?.kind, !kind.isEmpty else { return nil }
    return "Compared only with \(printable(kind)), and with pictures that state no modality; "
      + "--any-kind compares all."
  }

  /// Returns up to three lines that tell the person how to interpret the results of a search.
  package static func note(_ summary: QuerySummary) -> String {
    let caution = ([appearanceOnly] + summary.notComparedNotes).joined(separator: "\n")
    if let findings = summary.findings {
      return "\(caution)\nGrouped by plausible findings of the cases' reports. The number of"
        + " cases is no vote; --no-head lists only the nearest.\n\(FindingGroups.caution) The"
        + " search knows only: \(printable(findings.used.joined(separator: ", ")))."
    }
    guard let head = summary.head else { return caution }
    let values = head.byDescriptors ? "" : "the plausible values of "
    return "\(caution)\nGrouped by \(values)the label \(printable(head.key)). The number of"
      + " cases is no vote; --no-head lists only the nearest."
  }
}

extension HeadStatus {
  package var text: String {
    let figures = [precision, precisionWithout].map { Units.fixed(Double($0) / 1e6, digits: 2) }
    let parts = [
      campaign.isEmpty ? "" : "campaign \(campaign)",
      classes < 2
        ? ""
        : "\(classes) classes, \(pictures) pictures,"
          + " right for \(figures[0]) of new patients (a near case: \(figures[1]))",
      !obstacle.isEmpty
        ? "not used: \(obstacle)" : byDescriptors ? "the hash network ranks this kind" : "usable",
    ]
    return parts.filter { !$0.isEmpty }.joined(separator: "; ")
  }

  package var object: JSONObject {
    [
      "key": .string(key), "classes": JSONValue(classes), "pictures": JSONValue(pictures),
      "precision": JSONValue(Double(precision) / 1e6),
      "precision_without": JSONValue(Double(precisionWithout) / 1e6),
      "obstacle": .string(obstacle), "campaign": .string(campaign),
      "by_descriptors": .bool(byDescriptors),
    ]
  }
}
