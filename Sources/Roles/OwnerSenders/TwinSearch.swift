import Base
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// Finds the stored studies that share pictures with those that a PACS lists. The PACS may have
/// refiled them (docs/operate/mirror.md#refiled-studies).
struct TwinSearch {
  let draft: Draft
  /// The title of the PACS.
  let pacs: String
  /// Whether the comparison is object by object. Each round of a mirror makes the other kind, so
  /// that tries few pictures, and leaves out the studies of the same patient.
  let isThorough: Bool

  private static let picturesOfRound = 3
  private static let maximumTwins = 8

  /// Returns the UIDs of each study's twins.
  ///
  /// - Parameters:
  ///   - studies: some objects of each study.
  ///   - files: the files that the PACS has listed, with their descriptions.
  func twins(of studies: [[FoundObject]], listing files: [FileCopy]) async throws -> [[String]] {
    let places = studies.map { Set($0.map(\.lineage)) }
    let own = Set(places.joined().map(\.series))
    try await draft.load([], .samples, typed: own.map { RowName.samples($0).id })
    try await note(files)
    let count = isThorough ? Int.max : Self.picturesOfRound
    let pictures: [[[UInt8]]] = places.map { study in
      study.flatMap { draft.samples(of: $0.series).prefix(count) }
    }
    try await draft.survey(pictures: pictures.joined())
    let holders: [Set<SeriesID>] = zip(pictures, places).map { tokens, study in
      Set(tokens.flatMap { draft.holders(ofPicture: $0) }).subtracting(study.map(\.series))
    }
    try await draft.load(holders.joined().map(\.bytes), .samples)
    return zip(holders, places).map { series, study in
      let uids = Set(series.compactMap { uid(ofTwin: $0, of: study) })
      return Array(uids.sorted().prefix(Self.maximumTwins))
    }
  }

  /// Returns the Study Instance UID of a loaded series, or nil if it needs no question.
  private func uid(ofTwin series: SeriesID, of own: Set<Lineage>) -> String? {
    guard let object = draft.object(of: series), let uid = object.common.dicom?.studyUid,
      !uid.isEmpty
    else { return nil }
    let place = object.lineage
    // A study of another PACS has not left this one.
    let titles = draft[.samples(series)].value(PictureSamples.self)?.listedBy ?? []
    guard titles.isEmpty || titles.contains(pacs),
      !own.contains(where: { isThorough ? $0.study == place.study : $0.patient == place.patient })
    else { return nil }
    let doubts = draft.doubts(of: place.study)
    let isKnown = (doubts.open + doubts.decided).contains { doubt in
      doubt.reason == .refiled && own.contains { $0.study.bytes == doubt.otherStudy }
    }
    return isKnown ? nil : uid
  }

  /// Samples the listed files, which a person may have uploaded, and notes the PACS.
  private func note(_ files: [FileCopy]) async throws {
    let bySeries = Dictionary(grouping: files, by: \.object.lineage.series)
      .mapValues { $0.map { $0.opened?.identity } }
    for (series, identities) in bySeries { draft.sample(identities, of: series, listedBy: pacs) }
    let changed = bySeries.filter { series, _ in
      let old = draft.before(.samples(series))
      let new = draft[.samples(series)]
      return old.facts != new.facts || old.typedValue != new.typedValue
    }
    guard !changed.isEmpty, try await draft.owner.takesChanges(draft.context) else { return }
    let committer = Committer(.derive, at: draft.owner, draft.context)
    try await committer.attempting { writing in
      let names = changed.keys.map { RowName.samples($0).id }
      try await writing.load(changed.keys.map(\.bytes), .samples, typed: names)
      for (series, identities) in changed where writing.object(of: series) != nil {
        writing.sample(identities, of: series, listedBy: pacs)
      }
      try await committer.commit(writing)
    }
  }
}

extension Owner {
  /// Whether the cluster has the level for changes. A comparison goes on before an upgrade, and a
  /// later one writes what it has left.
  func takesChanges(_ context: CallContext) async throws -> Bool {
    do { try await rows.requireLevel(context) } catch let error as RPCError
      where error.reason == .levelTooLow
    {
      return false
    }
    return true
  }
}
