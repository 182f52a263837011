import Base
import Cases
import Messages
import SiteMessages
import Terminal

/// What `ls` shows below the matches of a search by words.
struct ApartList {
  let series: [ApartSeries]
  let counts: ApartCounts

  init?(_ reply: ListSeriesReply) {
    guard let counts = reply.apartCounts else { return nil }
    self.counts = counts
    series = reply.apart
  }

  /// Emits the JSON lines. Their type keeps scripts from taking them for matches.
  func emit(to output: Output) {
    for one in series {
      var line = CaseSummary(one.series ?? SeriesEntry()).json(.commandLine, isOwn: true)
      line["type"] = "apart"
      line["reason"] = .string(one.reason)
      output.emit(line)
    }
  }

  /// Prints a table for each reason.
  ///
  /// - Parameter hasMatches: whether the words themselves have found a series.
  func print(hasMatches: Bool, fullIDs: Bool, to output: Output) {
    for reason in ApartReason.allCases {
      let entries = series.filter { $0.reason == reason.rawValue }.compactMap(\.series)
      if entries.isEmpty { continue }
      output.print("\n" + heading(of: reason))
      output.print(
        ListCommand.table(entries, withUIDs: false, fullIDs: fullIDs, sorts: reason != .related))
    }
    if counts.unembedded > 0 {
      output.remark(
        "\(counts.unembedded) series were not compared by meaning; 'sfmedir status' shows whether"
          + " they still wait")
    } else if !counts.hasSentenceModel, !hasMatches, series.isEmpty {
      output.remark("to find other wording too, see 'sfmedir admin model fetch --help'")
    }
  }

  private func heading(of reason: ApartReason) -> String {
    switch reason {
    case .suspected:
      "Only suspected: \(counts.suspected) series; --verdict suspected lists all"
    case .unknown:
      "In a language without word lists, so perhaps denied: \(counts.unknown) series; --verdict"
        + " unknown lists all"
    case .related: "Related by meaning, the most similar first; these do not match the words"
    }
  }
}
