// The calls of NVIDIA's driver that fedjob makes. There are two cards; CUDA_VISIBLE_DEVICES may list one or none.
#include <cstdio>
#include <cstdlib>
#include <cstring>

constexpr int SUCCESS = 0;
constexpr int NO_DEVICE = 100;

extern "C" {

int visible_cards() {
  const char* listed = std::getenv("CUDA_VISIBLE_DEVICES");
  if (listed == nullptr || std::strchr(listed, ',') != nullptr) return 2;
  return *listed == '\0' ? 0 : 1;
}

int cuInit(unsigned) {
  return visible_cards() ? SUCCESS : NO_DEVICE;
}

int cuDriverGetVersion(int* version) {
  *version = 99000;  // new enough for any build of PyTorch
  return SUCCESS;
}

int cuDeviceGetCount(int* count) {
  *count = visible_cards();
  return SUCCESS;
}

int cuDeviceGet(int* card, int ordinal) {
  *card = ordinal;
  return SUCCESS;
}

int cuDeviceGetName(char* name, int length, int) {
  std::snprintf(name, length, "emulated");
  return SUCCESS;
}

int cuDeviceTotalMem_v2(std::size_t* bytes, int) {
  *bytes = std::size_t{16} << 30;
  return SUCCESS;
}
}
