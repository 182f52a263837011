import Base

extension ImageRecord {
  /// Changes with each reseal and each re-coding. Both name the revision that they replace, so that
  /// neither undoes the other.
  public var revision: [UInt8] {
    let codes = pictures.map {
      SearchablePicture(codes: $0.codes, sealedEmbedding: $0.sealedEmbedding, encoder: $0.encoder)
    }
    return sha256(ImageRecord(pictures: codes, wrappedDataKey: wrappedDataKey).encoded())
  }

  /// The models that made codes and embeddings. An owner codes all pictures of an image alike.
  public var coding: Coding {
    Coding(
      sorting: pictures.first?.codes.map(\.origin) ?? [], encoder: pictures.first?.encoder ?? 0)
  }
}

extension Coding {
  public init(sorting origins: [CodeOrigin], encoder: UInt64 = 0) {
    self.init(origins: origins.sorted { $0.codeSpace < $1.codeSpace }, encoder: encoder)
  }
}

extension MaskedCode {
  public var origin: CodeOrigin { CodeOrigin(codeSpace: codeSpace, model: model) }
}
