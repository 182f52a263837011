import ArgumentParser
import Base
import DeepHash
import Glibc
import HashTraining
import ImageEncoder
import Terminal
import TrainingSteps

/// The command `sfmedir-learn model`, whose subcommands work on local files and need no cluster.
package struct LocalModelCommand: AsyncParsableCommand {
  package static let configuration = CommandConfiguration(
    commandName: "model", abstract: "Train, describe and compact hash networks.",
    subcommands: [ModelTrainCommand.self, ModelInfoCommand.self, ModelCompactCommand.self])

  package init() {}
}

/// The number of threads with which a command runs a network.
package enum NetworkThreads {
  package static let accepted = 1...64
  /// Returns the number of threads: `asked`, or for nil one for each core, but at most 64.
  package static func count(_ asked: Int? = nil) -> Int {
    asked ?? min(accepted.upperBound, max(1, sysconf(Int32(_SC_NPROCESSORS_ONLN))))
  }
}

extension ToolCommand {
  /// Runs a long computation of a command on a blocking thread, and returns its result. Any error
  /// is thrown as a `CommandFailure`, which has an exit code and advice.
  package func runLongJob<Value: Sendable>(
    _ body: @escaping @Sendable () throws -> Value
  ) async throws -> Value {
    do { return try await blocking(body) } catch { throw CommandFailure(model: error) }
  }
}

extension ModelFile {
  /// Reads a model and the bytes of its file. Errors contain its path.
  package static func read(_ path: String) throws -> (model: ModelFile, bytes: [UInt8]) {
    let bytes = try Runtime.disk.read(path, maximumBytes: maximumBytes)
    do { return (try ModelFile(safetensors: bytes), bytes) } catch {
      throw CommandFailure(.badInput, "\(path): \(error)")
    }
  }

  /// Reads a model file, and returns a model that computes only hash codes of `bits` bits. If
  /// `bits` is nil, the file must have a single length of code.
  package static func read(_ path: String, bits: Int?) throws -> ModelFile {
    let model = try read(path).model
    if let bits { return try model.only(bits: bits, path) }
    guard model.codeLengths.count == 1 else {
      throw CommandFailure(
        .badInput, "\(path) makes codes with \(model.lengths)",
        advice: "choose one with --bits")
    }
    return model
  }

  /// Returns a copy of the model that computes only hash codes of `bits` bits. Throws an error that
  /// names the model's file `path` if the model lacks that length.
  package func only(bits: Int, _ path: String) throws -> ModelFile {
    guard let single = try withProjection(bits: bits) else {
      throw CommandFailure(
        .badInput, "\(path) makes no codes with \(bits) bits", advice: "its codes have \(lengths)")
    }
    return single
  }

  /// The lengths of the model's hash codes as text for messages, such as "16, 32 bits".
  package var lengths: String { codeLengths.map { "\($0)" }.joined(separator: ", ") + " bits" }
}

extension CommandFailure {
  private static func printableLines(_ text: String) -> String {
    text.split(separator: "\n", omittingEmptySubsequences: false).map { printable(String($0)) }
      .joined(separator: "\n")
  }

  /// Converts an error of reading pictures, loading a model or training to a failure with the right
  /// exit code and advice.
  package init(model error: any Error) {
    switch error {
    case PictureFolderError.unreadable, RunFolderError.disk: self.init(.inputOutput, "\(error)")
    case PictureFolderError.notFound: self.init(.notFound, "\(error)", advice: "check the path")
    case is PictureFolderError: self.init(.badInput, Self.printableLines("\(error)"))
    case TrainingError.notFinite: self.init(.someFailed, "\(error)")
    case RunFolderError.otherTraining, RunFolderError.otherOrigin:
      self.init(
        .badInput, "\(error)", advice: "use the original options, or another folder with --out")
    case RunFolderError.locked:
      self.init(.temporary, "\(error)", advice: "wait until it has finished, or stop it")
    case RunFolderError.inUse:
      self.init(
        .badInput, "\(error)",
        advice: "continue from its checkpoint with --resume, or use another folder with --out")
    case is RunFolderError, is TrainingError, is ModelFileError, is NetworkError, is EncoderError:
      self.init(.badInput, "\(error)")
    default: self.init(error)
    }
  }
}
