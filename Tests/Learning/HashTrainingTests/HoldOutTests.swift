import HashTraining
import TestScheduling
import Testing

@Suite(.computes) struct HoldOutTests {
  @Test func holdsOutWholePatientsByTheHashOfTheirIds() throws {
    let scratch = try Scratch()
    let rows = (0..<60).map { "\($0).png,c\($0 % 2),train,p\($0 / 2)\n" }
    try scratch.write(
      "path,class,split,group\nt.png,c0,test,t\n" + rows.joined(), to: "manifest.csv")
    let folder = try PictureFolder(directory: scratch.path, split: .group, seed: 1)
    let heldOut = Set(folder.trainingImages).subtracting(try folder.trainingImages(holdingOut: 0.1))
    // Computed with Python's hashlib.
    let patients = ["p0", "p7", "p17"]
    #expect(heldOut.map { folder.pictures[$0].group }.sorted() == (patients + patients).sorted())
  }
}
