import Enrollment
import ImagePipeline
import Keys
import Logging
import Messages
import PictureReading
import TestSupport

/// The reader of this build.
public let readerProgram = "\(productsFolder() ?? ".")/\(ReaderPool.programName)"

extension TestNetwork {
  public func readers(workers: Int) -> ReaderPool {
    ReaderPool(program: readerProgram, workers: workers, logger: log.logger)
  }
}

extension ImageSealer {
  /// Reads the file in this process.
  public func seal(_ file: PlainImage, into collection: String = CollectionName.defaultName) throws
    -> SealedImage
  {
    try seal(file, PictureReader.read(file.bytes, job), into: collection)
  }
}

extension RecordMatch {
  /// Reads the file in this process.
  public init(_ record: ImageRecord, file: [UInt8], models: ModelSet, keys: KeyRing) throws {
    let reading = try Self.job(for: record, models: models).map { try PictureReader.read(file, $0) }
    self = try reading.map { try Self(record, $0, models: models, keys: keys) } ?? .matches
  }
}
