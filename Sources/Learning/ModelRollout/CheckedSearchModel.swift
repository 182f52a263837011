import Base
import ImageEncoder
import Messages
import Similarity

/// An encoder or a pooled head whose file is valid.
public enum CheckedSearchModel: Sendable {
  case encoder(EncoderModel)
  case head(PooledHead, sizeBytes: Int)

  /// Nil if the file claims to be neither. Blocks.
  public init?(file: [UInt8]) throws {
    if EncoderModel.recognizes(file) {
      self = .encoder(try EncoderModel(file: file))
    } else if PooledHead.recognizes(file) {
      self = .head(try PooledHead(file: file), sizeBytes: file.count)
    } else {
      return nil
    }
  }

  /// Its entry in the catalog, without the publisher.
  public var entry: SearchModel {
    switch self {
    case .encoder(let model):
      SearchModel(
        version: model.version, kind: .encoder, name: model.configuration.name,
        sizeBytes: UInt64(model.file.count))
    case .head(let pooled, let size):
      SearchModel(
        version: pooled.version, kind: .head, name: pooled.head.key, sizeBytes: UInt64(size))
    }
  }

  /// For the person who publishes or accepts it.
  public var summary: String {
    switch self {
    case .encoder(let model):
      let sizes = model.configuration
      return "encoder \(sizes.name): \(sizes.layers) layers of width \(sizes.width),"
        + " \(sizes.multiplyAdds / 1_000_000) million multiply-adds for a picture"
    case .head(let pooled, _):
      let (head, figures) = (pooled.head, pooled.head.validation)
      let percents = [figures.precision, figures.precisionWithout].map { Int((100 * $0).rounded()) }
      return
        "head for the label \(head.key) from the campaign \(head.campaign ?? ""):"
        + " \(head.weights.classes) classes, \(head.pictures) pictures, encoder"
        + " \(pooled.encoder.prefix(16)); \(percents[0]) % of the results have the query's label,"
        + " and \(percents[1]) % without it"
    }
  }
}
