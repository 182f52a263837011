import Base
import Messages
import SiteMessages

/// What a search says about the pictures that it has not compared, at every door.
extension QuerySummary {
  /// The number of stored files that the index lacks so far.
  public var unindexedFiles: UInt64 { byCode ? 0 : storedFiles - min(storedFiles, rankedFiles) }

  /// The sentences about pictures that meet the filter, but that no search compares.
  public var notComparedNotes: [String] {
    guard let left = notCompared else { return [] }
    var notes: [String] = []
    if left.betweenKeySlices { notes.append("Series were compared only by their key slices.") }
    if left.mosaicTiles { notes.append("Stored mosaics were compared only by their middle tile.") }
    if left.edges { notes.append("The encoder cuts off the edges of pictures.") }
    if left.maskSeries == 1 { notes.append("1 series was taken for a mask, and not compared.") }
    if left.maskSeries > 1 {
      notes.append("\(left.maskSeries) series were taken for masks, and not compared.")
    }
    return notes
  }

  /// The value of the JSON key `not_compared`.
  public var notComparedJSON: JSONValue {
    .object([
      "between_key_slices": .bool(notCompared?.betweenKeySlices ?? false),
      "mosaic_tiles": .bool(notCompared?.mosaicTiles ?? false),
      "edges": .bool(notCompared?.edges ?? false),
      "mask_series": JSONValue(notCompared?.maskSeries ?? 0),
      "unindexed_files": JSONValue(unindexedFiles),
    ])
  }
}

extension EncoderStatus {
  /// What the encoder is for, such as "CR and DX".
  public var use: String {
    modalities.isEmpty ? "its former embeddings" : modalities.joined(separator: " and ")
  }
}

extension NodeStatusReply {
  /// The value of the JSON key `encoders`: the default encoder, and then the further ones.
  public var encodersJSON: JSONValue {
    let standard = EncoderStatus(name: encoderName, version: encoderVersion)
    return .array(
      (encoderName.isEmpty ? [] : [standard] + furtherEncoders).enumerated().map {
        .object([
          "name": .string($1.name), "version": .string($1.version), "default": .bool($0 == 0),
          "modalities": JSONValue($1.modalities),
        ])
      })
  }
}
