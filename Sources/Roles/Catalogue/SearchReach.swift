import ImagePipeline
import Messages
import SiteMessages
import Words

extension CatalogueIndex {
  package init(
    for models: ModelSet, lists: WordLists, in database: IndexDatabase? = nil,
    savedIn folder: IndexFolder? = nil
  ) {
    let coding = Coding(
      codeSpace: models.model.codeSpace, model: models.model.id, encoder: models.encoders.id)
    self.init(
      coding: coding, lists: lists, in: database, savedIn: folder, encoders: models.encoders)
  }

  /// Returns what no search compares of the series that meet a condition.
  package func notCompared(meeting condition: Condition) throws -> NotCompared {
    let engine = try committed().engine
    func count(_ kind: Facet.Kind, atMost limit: Int) throws -> UInt64 {
      guard let dates = SeriesPosition.all(meeting: condition, after: 0) else { return 0 }
      let (sql, values) = try engine.matching(
        condition.narrowed(toAny: [Facet(kind)]), in: dates, limit: limit)
      let count = try engine.first("SELECT count(*) FROM (\(sql)) found", values) { $0.integer(0) }
      return UInt64(count ?? 0)
    }
    return NotCompared(
      betweenKeySlices: try count(.severalSlices, atMost: 1) > 0,
      maskSeries: try count(.presumedMask, atMost: 1000),
      mosaicTiles: try count(.mosaic, atMost: 1) > 0)
  }
}

extension EncoderTable {
  /// Whether an object lacks the embeddings with which it will be compared in the end. Another site
  /// has a table of its own, so any known encoder is enough for its objects.
  func awaitsEmbeddings(_ object: CaseView, isOwn: Bool) -> Bool {
    guard let wanted = encoder(for: object) else { return false }
    let stored = object.record.coding.encoder
    return isOwn ? stored != wanted.id : slot(of: stored) == nil
  }
}
