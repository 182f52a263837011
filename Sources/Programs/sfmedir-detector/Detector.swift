import ArgumentParser
import Base
import CText
import Glibc
import Imaging
import Messages
import PictureReading

/// A reader that also finds text. It is a program of its own, so that the readers of uploads do not
/// load OpenCV.
@main
struct Detector: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "sfmedir-detector",
    abstract: "Find text in pictures for the daemon of an image owner.",
    discussion: """
      sfmedir-mo starts this program, and sends it weights and files through the standard input. \
      It has no keys, and can open neither files nor sockets. Do not start it by hand.
      """,
    version: Build.version)

  func run() throws {
    guard isatty(STDIN_FILENO) == 0 else { throw CleanExit.helpRequest() }
    sfmedir_text_prepare()
    try? PictureReader.serve(on: STDIN_FILENO, failure: Confinement.enter(), finder: Networks())
  }
}

private final class Networks: TextFinder {
  private struct Failure: Error, CustomStringConvertible {
    var description = "the text detector fails: \(String(cString: sfmedir_text_failure()))"
  }

  private var finder: OpaquePointer?

  func load(_ files: [[UInt8]]) throws {
    sfmedir_text_destroy(exchange(&finder, with: nil))
    guard files.count == 2 else { throw Failure(description: "the text detector needs two files") }
    finder = sfmedir_text_create(files[0], files[0].count, files[1], files[1].count)
    if finder == nil { throw Failure() }
  }

  func find(in layer: ShownImage, stack: Int, continues: Bool) throws -> FoundText {
    guard let finder else { throw Failure(description: "the text detector has no weights") }
    var result = SfmedirTextResult()
    let isDone = layer.samples.withUnsafeBufferPointer { samples in
      let values = SfmedirTextLayer(
        samples: samples.baseAddress, width: Int32(layer.width), height: Int32(layer.height),
        channels: Int32(layer.channels))
      return sfmedir_text_find(finder, values, Int32(stack), continues, &result)
    }
    guard isDone else { throw Failure() }
    let boxes = UnsafeBufferPointer(start: result.boxes, count: result.count).map {
      PictureRegion(
        x: UInt32($0.x), y: UInt32($0.y), width: UInt32($0.width), height: UInt32($0.height))
    }
    return FoundText(boxes: boxes, isDocument: result.is_document)
  }
}
