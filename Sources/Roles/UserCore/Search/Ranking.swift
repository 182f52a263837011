import Base
import Catalogue
import Keys
import Messages
import Similarity
import SiteMessages

/// Stored pictures in the order of their similarity to a query, with a summary of the search.
package struct Ranking: Sendable {
  package struct Candidate: Sendable {
    /// The candidate's file. Invariant: its entry has a valid id.
    package var file: CatalogueFile
    package var frame: UInt32 = 0
    /// The Hamming distance, for a search by codes.
    package var distance = 0
    /// The likeness term. A search by codes sets neither it nor the next three fields.
    package var likeness = SiteMessages.Likeness.unspecified
    package var percent = 0
    package var isCopy = false
    package var match: Match?
    /// The group and the matched part, as in `QueryResult`.
    package var group = ""
    package var part: Label?
    /// The words that put the case into the group of a finding.
    package var clause = ""
  }

  package var summary = QuerySummary()
  /// The ranked files. There are more than requested, because a file may be deleted before it is
  /// fetched.
  package var candidates: [Candidate] = []
  /// The matches that are copies of the query, also those that the call may not see.
  package var copies: [Match] = []
  /// The head that groups the results, and the nearest cases of its plausible values.
  package var head: Head?
  package var groups: [Differential<Candidate>.Group] = []
  /// The groups by the findings of reports, if no head of labels groups the results.
  package var findings: (any ResultGroups)?
  /// The index that has ranked the candidates, or nil for a search by codes.
  package var index: VisibleIndex?
  /// Whether the candidates have all changes from before the query.
  package var isCurrent = false

  package init() {}

  /// Lowers each likeness term that is better than one before it in its group. Pictures with and
  /// without an embedding have different scales.
  package mutating func alignTermsWithOrder() {
    var last: [String: Candidate] = [:]
    for at in candidates.indices where candidates[at].likeness != .samePicture {
      if let earlier = last[candidates[at].group],
        earlier.likeness.rawValue > candidates[at].likeness.rawValue
      {
        candidates[at].likeness = earlier.likeness
        candidates[at].percent = min(candidates[at].percent, earlier.percent)
      }
      last[candidates[at].group] = candidates[at]
    }
  }
}

extension Ranking.Candidate {
  /// Creates the candidate for a match. Returns nil if its file was removed since the search.
  package init?(_ match: Match, in object: CatalogueObject?) {
    guard let file = object?.namedFile(UInt32(match.file)) else { return nil }
    self.init(match, at: file, frame: match.frame)
  }

  package init(_ match: Match, at file: CatalogueFile, frame: UInt32) {
    self.init(
      file: file, frame: frame, likeness: .init(match.likeness), percent: match.percent,
      isCopy: match.isCopy, match: match)
  }

  /// Creates the candidate for the query's own file, in the place of a neighbouring slice.
  package init(ownFile file: CatalogueFile, replacing neighbour: Self) {
    self.init(
      file: file, likeness: .samePicture, percent: 100, isCopy: true, match: neighbour.match)
  }

  /// Creates the candidate for the object's picture with the nearest code.
  init?(_ result: SearchResult, nearestTo codes: [MaskedCode], keys: KeyRing) {
    guard let record = result.record, let id = ObjectID(record.objectID) else { return nil }
    if record.rows.isEmpty {
      // These are only ids. `ResultRelay` fetches and verifies the rest.
      guard let file = record.files.first, FileID(file.fileID) != nil,
        let picture = record.pictures.first
      else { return nil }
      let entry = FileEntry(of: file, in: record)
      self.init(
        file: CatalogueFile(object: id, number: file.number, entry: entry, isPartial: true),
        frame: picture.frame, distance: Int(result.distance))
      return
    }
    let opened = OpenedRecord(record, id: id, keys: keys)
    let object = opened.object
    let named = record.pictures.filter { object.namedFile($0.file) != nil }
    guard let nearest = named.nearest(to: codes) else { return nil }
    // The distance is that of the nearest picture, so no other one can stand in for it.
    if keys.opensOnlyPseudonymised, !opened.compares(file: nearest.file) { return nil }
    self.init(file: object.file(nearest.file), frame: nearest.frame, distance: Int(result.distance))
  }
}

extension SiteMessages.Likeness {
  init(_ likeness: Similarity.Likeness) {
    self =
      switch likeness {
      case .samePicture: .samePicture
      case .veryAlike: .veryAlike
      case .alike: .alike
      case .hardlyAlike: .hardlyAlike
      }
  }
}

extension QueryImagesHeader {
  package var unit: ResultUnit { everySeries ? .series : .patient }
}
