import Base
import Messages
import RPC
import SiteMessages

extension DatasetSplit {
  /// The parts in the order of `Dataset.shares`.
  package static let all: [DatasetSplit] = [.train, .validation, .test]

  package var place: Int { Self.all.firstIndex(of: self) ?? 0 }
  package var name: String { ["train", "validation", "test"][place] }
}

/// Why a data set has not taken a selected series (docs/use/datasets.md#what-is-left-out).
package enum DatasetGap: String, CaseIterable, Sendable {
  case withheld
  case inDoubt = "in_doubt"
  case otherSite = "other_site"
  case noPictures = "no_pictures"
  case damaged
  case incomplete
  case gate
  case tooLarge = "too_large"
  case changed
  case uncompared
  case notSelected = "not_selected"

  package var text: String {
    switch self {
    case .withheld: "the patient has objected"
    case .inDoubt: "their study is in doubt, and waits for a decision"
    case .otherSite: "another site has them, and may withdraw them"
    case .noPictures: "they have no pictures"
    case .damaged: "a file or its record is damaged"
    case .incomplete: "slices are missing; the review of the data names them"
    case .gate: "a file may not leave the site, or has no pseudonymised form"
    case .tooLarge: "they have too many files or labels for one row"
    case .changed: "a file was removed or replaced during the freezing"
    case .uncompared: "the archive has not read their attributes yet"
    case .notSelected: "they were named, but are unknown or do not match the filters"
    }
  }
}

extension Dataset {
  package static let defaultShares: [UInt32] = [70, 15, 15]
  package static let maximumCases = 500_000
  /// The most ids that one request may name.
  package static let maximumIDs = 100_000

  /// The name with the version, as people cite it.
  package var reference: String { "\(name):\(version)" }

  /// Returns the stored form of a typed name. Throws if it is no name.
  package static func name(from typed: String) throws(RPCError) -> String {
    let name = typed.withoutOuterBlanks.lowercased()
    let isPlain = name.allSatisfy {
      $0.isASCII && ($0.isLetter || $0.isNumber || "-_.".contains($0))
    }
    guard isPlain, name.utf8.count <= 64, let first = name.first, first.isLetter || first.isNumber
    else {
      throw RPCError(
        .invalidArgument,
        "the name of a data set has up to 64 of the characters a to z, 0 to 9, '-', '_' and '.',"
          + " and begins with a letter or a digit")
    }
    return name
  }

  /// Parses percentages such as "70,15,15", or "80,20" for a set without a validation part.
  package static func shares(from typed: String) throws(RPCError) -> [UInt32] {
    let parts = typed.split(separator: ",", omittingEmptySubsequences: false)
    var shares = parts.map { UInt32($0.withoutOuterBlanks) ?? .max }
    if shares.count == 2 { shares.insert(0, at: 1) }
    try check(shares: shares)
    return shares
  }

  package static func check(shares: [UInt32]) throws(RPCError) {
    guard shares.count == 3, shares.allSatisfy({ $0 <= 100 }), shares.reduce(0, +) == 100 else {
      throw RPCError(
        .invalidArgument,
        "a split has whole percentages for train, validation and test that add up to 100, such as"
          + " 70,15,15 or 80,20")
    }
  }

  /// Describes a selection for the card. A value stays only if it cannot name a person, because no
  /// erasure would find it here.
  package static func describe(_ filter: SeriesFilter, ids: Int, isPseudonymised: Bool) -> [String]
  {
    let open =
      ["age", "verdict", "site", "collection"] + (isPseudonymised ? [] : ["since", "until"])
    var parts: [String] = []
    for (name, value) in Filter.parameters(of: filter) where name != "searchable" {
      var shown = open.contains(name) || Attribute(named: name)?.mayLeave == true ? value : "…"
      if name == "label", !isPseudonymised || value.hasPrefix(Label.diagnosis) {
        shown = value.split(separator: "=").prefix(1).joined() + (value.contains("=") ? "=…" : "")
      }
      let part = "\(name)=\(shown.shortened(toBytes: 80))"
      if !parts.contains(part), parts.count < 32 { parts.append(part) }
    }
    return parts + (ids > 0 ? ["ids=\(ids)"] : [])
  }
}
