import CommandLineTool
import DaemonSupport
import Terminal

ProcessProtection.begin()
await SFMedIR.start()
