import Base

extension ImageRecord {
  /// Changes with each reseal and each re-coding. Both name the revision that they replace, so that
  /// neither undoes the other.
  public var revision: [UInt8] {
    let codes = pictures.map {
      SearchablePicture(code: $0.code, sealedEmbedding: $0.sealedEmbedding, encoder: $0.encoder)
    }
    return sha256(ImageRecord(pictures: codes, wrappedDataKey: wrappedDataKey).encoded())
  }

  /// The models that made codes and embeddings. An owner codes all pictures of an image alike.
  public var coding: Coding {
    guard let picture = pictures.first, let code = picture.code else { return Coding() }
    return Coding(codeSpace: code.codeSpace, model: code.model, encoder: picture.encoder)
  }
}
