import Enrollment
import ImagePipeline
import Keys
import Logging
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
  public func seal(_ file: IncomingFile, into collection: String = CollectionName.defaultName)
    throws
    -> SealedObject
  {
    try seal(file, PictureReader.read(file.bytes, job), into: collection)
  }
}
